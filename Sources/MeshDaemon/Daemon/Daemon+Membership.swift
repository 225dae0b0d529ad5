internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshTransport
internal import MeshWorkers
internal import Metrics

// Entering the mesh, remembering who is in it, and telling it what changes here.

extension Daemon {
    /// How long a restarted node waits for somebody it remembers before it serves on its own.
    private static let rejoinGrace = Duration.seconds(5)
    /// Changes that come together are told together.
    static let coalescing = Duration.seconds(1)

    var clock: ClockKeeper {
        ClockKeeper(
            plan: self.mesh.plan, directory: self.directory, network: self.network, runtime: self.runtime,
            jumps: self.jumps)
    }

    /// Without an answer a joining node tries for ever and a resuming one serves alone. `onReady` is called once, when
    /// messages are taken; then the seeds are kept in touch with as long as the node runs.
    func enterMesh(_ workers: WorkerHub, onReady: () -> Void) async throws {
        let seeds = self.configuration.join.map(HostAndPort.init)
        let remembered = try self.memory.load()
        self.state.remember(remembered)
        if !remembered.isEmpty { self.network.rejoin(remembered) }
        // The remembered members may have moved, and those that stopped before this node are not remembered.
        async let greeted: Void = self.network.greet(self.mesh.plan == .resume ? seeds : [])
        if !seeds.isEmpty, self.mesh.plan == .join {
            try await self.network.join(seeds: seeds)
            let id = JSONValue.string(self.mesh.identity.id.description)
            self.audit.note(AuditEntry(.memberJoined, self.configuration.name, details: ["id": id]))
            try await self.catchUp(workers, remembered: 0)
        } else if !remembered.isEmpty || !seeds.isEmpty, await self.untilJoined(within: Self.rejoinGrace) {
            try await self.catchUp(workers, remembered: max(1, remembered.count))
        }
        await self.memory.save()
        self.runtime.isCatchingUp = false
        self.state.enter(.ready)
        onReady()
        self.logger.info(
            "in the mesh",
            metadata: ["members": "\(self.network.placeable.count)", "mesh": "\(self.mesh.cluster)"])
        await greeted
        // A seed is a lasting acquaintance, for a node that knows its mesh as well.
        try await self.network.stayAcquainted(with: seeds) { refusals in
            self.state.seedRefusals = refusals.map(\.description)
        }
    }

    /// Fetches what this node answers from its own memory: definitions, API keys, the mesh's version and its workers.
    private func catchUp(_ workers: WorkerHub, remembered: Int) async throws {
        // A new node has a stream to its seed, and needs one to each peer of its clock anyway.
        let connected = await self.network.connectedMembers()
        let preferred = remembered == 0 ? connected + self.clock.peers.filter { !connected.contains($0) } : []
        let sources = try await self.runtime.catchUp(
            remembered: remembered, grace: Self.rejoinGrace, preferring: preferred)
        try await self.clock.untilAgreed()
        await workers.fetchReports(of: sources)
    }

    private func untilJoined(within grace: Duration) async -> Bool {
        let deadline = Instant.now() + grace
        while Instant.now() < deadline, !Task.isCancelled {
            if await self.network.isJoined() { return true }
            try? await Task.sleep(for: .milliseconds(20))
        }
        self.logger.warning(
            "no previously known member answered; serving alone",
            metadata: ["waited_s": "\(grace.inSeconds)", "mend": "start another member, or name one with --join"])
        return false
    }

    /// Hands changes to the runtime and the APIs, and keeps the file of remembered members.
    func followMembers() async {
        await withDiscardingTaskGroup { group in
            let (changed, whenChanged) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
            group.addTask { await self.memory.keep(whenever: changed) }
            // The members without replicas that were alive in the last list. One list covers all that arrived together.
            var declining: Set<NodeID> = []
            for await event in self.network.events() {
                switch event {
                case .changed(let change, let member):
                    self.runtime.membersChanged()
                    // Whose activations run there begin them elsewhere: that need not wait for the next look.
                    // Nor may a new member without replicas get ordinary work until then.
                    let declinesReplicas = member?.description.declinesReplicas == true
                    if !declinesReplicas || change.from != nil { declining.remove(change.id) }
                    if change.to == .dead || change.to == .left || declinesReplicas && !declining.contains(change.id) {
                        let members = await self.network.members().map { MeshMember($0, at: .now()) }
                        self.runtime.membersChanged(members)
                        declining = Set(members.filter { $0.declinesReplicas && $0.isAlive }.map(\.id))
                    }
                    if change.from == .dead, change.to == .alive { self.runtime.updateDefinitions(of: change.id) }
                    whenChanged.yield()
                    guard let member else { continue }
                    self.note(change, of: member)
                    self.journal.publish(.member(MemberView(member, at: .now()), cause: change.cause.name))
                case .advertised(let member):
                    if member.capabilities.contains(FullMembers.halt) {
                        self.fullMembers.note(await self.network.members(), except: self.network.localID)
                        self.refuseMessagesIfFull()
                    }
                    let digest = member.capabilities.first { $0.key == AdvertisedField.definitions }
                    self.runtime.advertised(
                        definitionsDigest: digest.flatMap { UInt64($0.value, radix: 16) } ?? 0,
                        by: member.description.id)
                case .event(let event):
                    self.journal.publish(
                        .user(
                            name: event.name, payload: event.payload,
                            origin: self.network.name(of: event.origin) ?? event.origin.description))
                }
            }
            whenChanged.finish()
        }
    }

    /// Tells the runtime of the members every second, and sooner when one has joined.
    func tellOfMembers() async {
        while !Task.isCancelled {
            let count = self.network.placeable.count
            await self.withdrawIfRefused()
            let members = await self.network.members()
            self.fullMembers.note(members, except: self.network.localID)
            self.runtime.membersChanged(members.map { MeshMember($0, at: .now()) })
            for _ in 0..<4 where self.network.placeable.count <= count {
                try? await SharedTimer.sleep(atMost: .milliseconds(250))
            }
        }
    }

    /// The partitions of a mesh that this node made, if its first start was cut short or it had none then. Others may have
    /// joined since: begun only with the word of all of them.
    func beginPartitions() async {
        while !Task.isCancelled, self.directory.isFounder {
            try? await Task.sleep(for: .milliseconds(200))
            let members = await self.network.members()
            guard self.state.phase == .ready, self.mesh.plan != .create,
                self.state.unmet(besides: members.map(\.description.id)).allSatisfy(\.declinesReplicas)
            else { continue }
            self.runtime.membersChanged(members.map { MeshMember($0, at: .now()) })
            do {
                do { try await self.runtime.found(isForced: false) } catch let error as MeshError
                    where error.code == .conflict
                {
                    self.logger.notice("the mesh is already bootstrapped")
                }
                try self.directory.forgetFounding()
            } catch {
                self.logger.warning("the mesh cannot be bootstrapped yet", metadata: ["because": "\(error)"])
                try? await Task.sleep(for: .seconds(5))
            }
        }
    }

    private func note(_ change: MemberChange, of member: Member) {
        Counter(
            label: "meshnode_member_changes_total",
            dimensions: [("to", change.to.name), ("cause", change.cause.name)]
        ).increment()
        self.logger.log(
            level: change.to == .dead || change.to == .suspect ? .warning : .info, "member \(change.to.name)",
            metadata: [
                "name": "\(member.description.name)", "id": "\(change.id.short)", "cause": "\(change.cause.name)",
                "at": "\(member.description.endpoint)", "incarnation": "\(change.incarnation)",
                "boot": "\(change.boot.epoch)", "local_health": "\(change.localHealth)",
            ])
    }
}
