internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft

/// What the leader has in memory of one actor.
struct LiveActor: Sendable {
    var path: ActorPath
    var record: ActorRecord?
    var activity: LeadActivity?
    var delay: ActorDelay?

    init(_ path: ActorPath, in replica: GroupReplica<PartitionLead>, at now: Instant) {
        self.delay = replica.lead.delay(of: path, over: replica.state, at: now)
        self.path = path
        self.record = replica.state.actor(path)
        self.activity = replica.lead.activity(of: path)
    }

    /// The message that holds up the others: the one in its turn, else one that has failed, else the first.
    var head: MailboxOffset? {
        if let turn = self.activity?.turn { return turn.offset }
        return self.record?.trials.first { $0.failures > 0 || $0.isUnburied }?.offset ?? self.record?.first
    }

    var failures: Int { Int(self.head.flatMap { self.record?.trial(of: $0) }?.failures ?? 0) }
}

// The actors of the partitions that this node leads. Those of installed kinds are left out unless a prefix names their kind.
extension PartitionNode {
    /// The page as storage has it. Only a query without a limit or for stuck actors goes through all that are in memory.
    func list(
        _ query: ActorQuery, limit: Int, until deadline: Instant, done: @escaping @Sendable (ActorListing?) -> Void
    ) {
        @Sendable func finish(_ actors: [ActorView]) {
            let sorted = actors.sorted { $0.path < $1.path }
            done(ActorListing(actors: Array(sorted.prefix(limit)), hasMore: sorted.count > limit))
        }
        let hidden = self.hosted.kinds.installed.hiddenPrefixes(listing: query.prefix)
        if query.isOnlyStuck { return finish(self.busyActors(for: query).map(self.view).filter { $0.stuck != nil }) }
        let live =
            query.limit != nil
            ? []
            : self.gather { replica in
                Set(replica.state.busyActors + replica.lead.activePaths).map { self.live($0, in: replica) }
            }.filter { self.lists($0.path, for: query, hiding: hidden) }.map(self.view)
        let partitions = self.gather { [FirstGroups.partition(of: $0.group)].compactMap(\.self) }
        let scan = ActorScan(
            node: self, partitions: partitions, query: query, hidden: hidden + query.skipped, count: limit + 1,
            deadline: deadline)
        scan.read(after: query.after) { found in
            guard let found else { return done(nil) }
            // What is in memory is newer than what the disk holds.
            let known = Set(live.map(\.path))
            let stored = found.filter { !known.contains($0.path.description) }.map { path, record in
                ActorView(
                    path: path.description, node: "", definition: self.definition(of: path) ?? "", state: "idle",
                    depth: Int(clamping: record.count), processed: record.version)
            }
            finish(live + stored)
        }
    }

    /// Adds what the leader knows of an actor that was read from storage.
    func completed(_ stored: ActorView) -> ActorView {
        guard let live = (try? ActorPath(stored.path)).flatMap(self.live), live.record != nil || live.activity != nil
        else { return stored }
        var view = self.view(of: live)
        if live.record == nil { view.processed = stored.processed }
        return view
    }

    /// Nil unless this node leads the actor's partition.
    func live(_ path: ActorPath) -> LiveActor? {
        let partition = self.partition(of: path)
        return self.surroundings.lane(of: partition)?.driver.inspect { shard -> LiveActor? in
            guard let replica = shard.replicas[FirstGroups.group(of: partition)], replica.raft.isReady else {
                return nil
            }
            return self.live(path, in: replica)
        }
    }

    private func live(_ path: ActorPath, in replica: GroupReplica<PartitionLead>) -> LiveActor {
        LiveActor(path, in: replica, at: self.configuration.clock().now)
    }

    func lists(_ path: ActorPath, for query: ActorQuery, hiding hidden: [String]) -> Bool {
        let text = path.description
        guard text.hasPrefix(query.prefix), text > query.after,
            !path.isReserved || !hidden.contains(where: text.hasPrefix)
        else { return false }
        return query.definitions?.contains(self.definition(of: path) ?? "") ?? true
    }

    func busyActors(for query: ActorQuery) -> [LiveActor] {
        let hidden = self.hosted.kinds.installed.hiddenPrefixes(listing: query.prefix)
        return self.gather { replica in
            replica.state.totals.messages == 0 ? [] : replica.state.busyActors.map { self.live($0, in: replica) }
        }.filter { self.lists($0.path, for: query, hiding: hidden) }
    }

    var census: ActorCensus {
        var census = ActorCensus()
        for actor in self.busyActors(for: ActorQuery(prefix: "")) {
            census.waiting[self.definition(of: actor.path) ?? "", default: 0] += Int(clamping: actor.record?.count ?? 0)
        }
        let buried = self.gather { replica in
            Array(
                replica.state.pathsOfDeadLetters(replica.state.deadLetters(after: nil, prefix: "", limit: .max)).values)
        }
        for path in buried { census.deadLetters[self.definition(of: path) ?? "", default: 0] += 1 }
        return census
    }

    func definition(of path: ActorPath) -> String? { try? self.hosted.kinds.target(of: path).name }

    private func gather<Value: Sendable>(_ values: (GroupReplica<PartitionLead>) -> [Value]) -> [Value] {
        self.surroundings.lanes.flatMap { lane in lane.driver.inspect { shard in shard.led.flatMap(values) } }
    }

    private func view(of actor: LiveActor) -> ActorView {
        let activity = actor.activity
        let now = self.configuration.clock().now
        let definition = self.definition(of: actor.path)
        var view = ActorView(
            path: actor.path.description, node: "", definition: definition ?? "",
            state: activity?.obstacle != nil ? "failed" : activity?.isLive == true ? "active" : "idle",
            depth: Int(clamping: actor.record?.count ?? 0), processed: actor.record?.version ?? 0)
        view.turn_age_ms = activity?.turn.map { Int(clamping: (now - $0.since).nanoseconds / 1_000_000) }
        if activity?.turn != nil || actor.failures > 0 { view.attempt = actor.failures + 1 }
        if actor.failures > 0 { view.last_error = activity?.lastError.map { Secrets.redactor.redact($0) } }
        view.stuck = self.hindrance(of: actor, at: now).map { Secrets.redactor.redact($0.sentence) }
        return view
    }
}
