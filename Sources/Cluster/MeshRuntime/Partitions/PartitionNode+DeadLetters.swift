internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

// Dead letters of the partitions that this node leads.
extension PartitionNode {
    /// `done` is called once, unless this node stops.
    func answer(_ query: DeadLetterQuery, done: @escaping @Sendable (DeadLetterAnswer) -> Void) {
        switch query {
        case .list(let page):
            self.confirmLeaderships { if $0 { self.list(page, done) } else { done(.elsewhere(nil)) } }
        case .show(let id): self.show(id, done)
        case .act(let action, let partition, let numbers):
            self.asLeader(of: partition, done) { self.act(action, partition, numbers, done) }
        }
    }

    private func asLeader(
        of partition: Partition, _ done: @escaping @Sendable (DeadLetterAnswer) -> Void,
        _ body: @escaping @Sendable () -> Void
    ) {
        self.confirmLeadership(of: partition) {
            if $0 { body() } else { done(.elsewhere(self.leaderElsewhere(of: partition))) }
        }
    }

    /// Counts in all replicas here, so that every node of a small mesh knows of all dead letters.
    var deadLetterWarning: Warning? {
        let count = self.sumOverReplicas { $0.deadLetterCount }
        guard count > 0 else { return nil }
        return Warning(
            "the partitions on this node hold \(counted(count, "dead letter"))",
            fix: "'meshnode deadletters' lists them, and replays or purges them")
    }

    func sumOverReplicas(_ value: @Sendable (PartitionState) -> Int) -> Int {
        self.surroundings.lanes.reduce(0) { sum, lane in
            sum + lane.driver.inspect { shard in shard.replicas.values.reduce(0) { $0 + value($1.state) } }
        }
    }

    /// Which there are is in memory; what they are is read, of as many as were asked for.
    private func list(_ page: DeadLetterPage, _ done: @escaping @Sendable (DeadLetterAnswer) -> Void) {
        var ids: [DeadLetterID] = []
        for lane in self.surroundings.lanes {
            ids += lane.driver.inspect { shard in
                shard.led.flatMap { replica -> [DeadLetterID] in
                    guard let partition = FirstGroups.partition(of: replica.group),
                        partition >= page.after?.partition ?? partition
                    else { return [] }
                    let after = page.after?.partition == partition ? page.after?.number : nil
                    return replica.state.deadLetters(after: after, prefix: page.prefix, limit: page.limit).map {
                        DeadLetterID(partition: partition, number: $0)
                    }
                }
            }
        }
        let chosen = Dictionary(grouping: ids.sorted().prefix(page.limit), by: \.partition)
        let gathering = Gathering<DeadLetterAnswer.Entry>(of: chosen.count) {
            done(.list($0.sorted { $0.id < $1.id }))
        }
        for (partition, ids) in chosen {
            self.read(ids.map { .key(PartitionKeys.deadLetter($0.number)) }, of: partition) { found in
                gathering.add(
                    zip(ids, found).compactMap { id, found in
                        found.first.flatMap { try? DeadLetterRecord(decoding: $0.value) }.map {
                            DeadLetterAnswer.Entry(id: id, record: $0)
                        }
                    })
            }
        }
    }

    private func show(_ id: DeadLetterID, _ done: @escaping @Sendable (DeadLetterAnswer) -> Void) {
        self.asLeader(of: id.partition, done) { self.readLetter(id, done) }
    }

    private func readLetter(_ id: DeadLetterID, _ done: @escaping @Sendable (DeadLetterAnswer) -> Void) {
        let keys = [PartitionKeys.deadLetter(id.number), PartitionKeys.deadLetterBody(id.number)]
        self.read(keys.map { .key($0) }, of: id.partition) { found in
            guard found.count == 2, let record = found[0].first.flatMap({ try? DeadLetterRecord(decoding: $0.value) }),
                let envelope = found[1].first.flatMap({ try? Envelope(decoding: $0.value) })
            else { return done(.missing) }
            done(.letter(DeadLetterAnswer.Entry(id: id, record: record), envelope))
        }
    }

    /// Full views of those that exist. Bodies may be large, so they are read one at a time.
    func views(ofDeadLetters ids: [DeadLetterID]) async -> [DeadLetterView] {
        var views: [DeadLetterView] = []
        for id in ids {
            guard case .letter(let entry, let envelope)? = await firstResult(of: { self.show(id, $0) }) else {
                continue
            }
            views.append(DeadLetterView(entry.id, entry.record, envelope))
        }
        return views
    }

    /// A replay names the mailbox that its letters go back to: one command for each.
    private func act(
        _ action: DeadLetterAction, _ partition: Partition, _ numbers: [UInt64],
        _ done: @escaping @Sendable (DeadLetterAnswer) -> Void
    ) {
        let group = FirstGroups.group(of: partition)
        let paths = self.surroundings.lane(of: partition)?.driver.inspect { shard -> [UInt64: ActorPath]? in
            guard let replica = shard.replicas[group], replica.raft.isReady else { return nil }
            return replica.state.pathsOfDeadLetters(numbers)
        }
        guard let paths = paths ?? nil else { return done(.elsewhere(self.leaderElsewhere(of: partition))) }
        let known = numbers.filter { paths[$0] != nil }
        let commands: [DeadLetterCommand] =
            switch action {
            case .purge: known.isEmpty ? [] : [.purge(known)]
            case .replay:
                Dictionary(grouping: known) { paths[$0] }.compactMap { path, numbers in
                    path.map { .replay($0, numbers) }
                }
            }
        let gathering = Gathering<PartitionAnswer>(of: commands.count) { done(Self.sum($0)) }
        for command in commands {
            self.surroundings.operate(
                in: partition, request: { .deadLetters(command, $0) }, done: { gathering.add([$0]) })
        }
    }

    /// What was done counts, also where another part was not: whoever asks again finds it gone.
    private static func sum(_ answers: [PartitionAnswer]) -> DeadLetterAnswer {
        var numbers: [UInt64] = []
        for answer in answers {
            switch answer {
            case .deadLetters(let done): numbers += done
            case .elsewhere(let leader): if numbers.isEmpty { return .elsewhere(leader) }
            case .refused(let error): if numbers.isEmpty { return .refused(error) }
            default: break
            }
        }
        return .done(numbers.sorted())
    }

    func leads(_ partition: Partition) -> Bool {
        let group = FirstGroups.group(of: partition)
        return self.surroundings.lane(of: partition)?.driver.inspect { $0.replicas[group]?.raft.isReady } == true
    }

    func leaderElsewhere(of partition: Partition) -> NodeID? {
        self.surroundings.service(of: partition)?.leader(of: partition).flatMap {
            $0 == self.configuration.local ? nil : $0
        }
    }

    func read(
        _ reads: [StateRead], of partition: Partition, _ done: @escaping @Sendable ([[StorageEntry]]) -> Void
    ) {
        guard let driver = self.surroundings.lane(of: partition)?.driver else { return done([]) }
        driver.read(reads, of: FirstGroups.group(of: partition)) { answer in
            if case .read(_, let found) = answer { done(found) } else { done([]) }
        }
    }
}
