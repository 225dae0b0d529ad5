internal import Logging
internal import MeshCore
internal import MeshRaft
internal import Synchronization

// The beginning of a mesh: its groups are made on one node, with that node as their only voter, and go from there to the
// others.
extension PartitionNode {
    /// For the word of the other members, when an operator wants this node to found.
    private static let foundingTimeout = Duration.seconds(20)

    /// Begins the groups of the mesh here, without asking anybody. Durable before the first group is, so that it goes on
    /// after a crash.
    public func begin() async throws {
        guard !self.meta.hasGroups else { return }
        self.meta.noteFounding()
        await Founding.begin(in: self.storage)
        try await self.createGroups([])
    }

    /// As an operator's request: with the word of every member, unless it is forced.
    public func found(isForced: Bool, unmet: [String] = []) async throws {
        let late = MeshError(
            .conflict, "the mesh is already bootstrapped", hint: "'meshnode partitions' lists its partitions")
        guard !self.meta.isFounded else { throw late }
        guard self.declining.withLock({ $0[self.configuration.local] == nil }) else {
            throw MeshError(
                .invalidArgument, "this node runs with --no-replicas, so it cannot bootstrap the mesh",
                hint: "run 'meshnode init' on a node without that flag")
        }
        if isForced { return try await self.begin() }
        try self.meta.adminRequest(unmet: unmet)
        let deadline = self.configuration.clock().now + Self.foundingTimeout
        while !self.meta.hasGroups {
            if self.meta.isFounded, !self.meta.isChosen { throw late }
            let obstacle = self.meta.obstacle
            guard self.configuration.clock().now < deadline, obstacle?.isFinal != true else {
                let (text, fix) =
                    obstacle.map(self.meta.told) ?? ("the partitions are not created yet", "wait a moment")
                throw MeshError(.unavailable, text, hint: fix, retryAfter: .seconds(1))
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    func beginWhenChosen() async {
        for await _ in self.chosen {
            do { try await self.begin() } catch {
                self.logger.error("the mesh could not be bootstrapped", metadata: ["error": "\(error)"])
            }
        }
    }

    func createGroups(_ known: Set<GroupID>) async throws {
        var known = known
        while true {
            let next = FirstGroups.missing(
                isFounder: true, partitions: self.configuration.placement.partitions, known: known)
            guard !next.isEmpty else { return }
            // Together, so that they share an fsync.
            try await withThrowingTaskGroup(of: Void.self) { creations in
                for group in next { creations.addTask { try await self.create(group) } }
                try await creations.waitForAll()
            }
            known.formUnion(next)
        }
    }

    private func create(_ group: GroupID) async throws {
        let incarnation = GroupIncarnation(counter: 1, id: UInt64.random(in: 1 ... .max))
        let result = await self.results.wait { id in self.command(id, group, .create(incarnation)) }
        guard result == .done || result == .exists else {
            throw MeshError(.internalError, "\(group) could not be created: \(result)")
        }
    }

    func command(_ id: UInt64, _ group: GroupID, _ command: GroupCommand) {
        let isTaken =
            if let partition = FirstGroups.partition(of: group) {
                self.surroundings.lane(of: partition)?.driver.submit(.command(id, group, command)) == .taken
            } else {
                self.metaDriver.submit(.command(id, group, command)) == .taken
            }
        // The node stops: nobody would say what became of it.
        if !isTaken { self.results.done(id, .notHere) }
    }
}
