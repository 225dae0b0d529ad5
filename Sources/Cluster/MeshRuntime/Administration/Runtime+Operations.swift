package import MeshAPI
package import MeshCore
internal import MeshPlacement

extension Runtime: ActorOperations {
    private static let repairTimeout = Duration.seconds(10)

    package func census() async -> ActorCensus {
        await withTaskGroup(of: (NodeID, ActorCensus?).self) { group in
            for node in Set(self.possibleHolders + [self.localNode]) {
                group.addTask {
                    let answer = try? await self.ask(.census, on: node, timeout: self.configuration.listingTimeout)
                    return (node, answer.flatMap { try? JSON.decode(ActorCensus.self, from: $0) })
                }
            }
            var sum = ActorCensus()
            for await (node, census) in group {
                sum.waiting.merge(census?.waiting ?? [:], uniquingKeysWith: +)
                sum.deadLetters.merge(census?.deadLetters ?? [:], uniquingKeysWith: +)
                if census == nil { sum.missing.append(self.name(of: node)) }
            }
            sum.missing.sort()
            return sum
        }
    }

    package func watch(_ path: ActorPath) async throws -> ActorWatch {
        try await self.stateFeeds.watch(path) { try await self.state(of: path, unless: $0) }
    }

    private func state(of path: ActorPath, unless known: UInt64?) async throws -> ActorSnapshot {
        let request = ActorService.Request.watch(path: path.description, known: known, showsCode: true)
        return try JSON.decode(
            from: await self.ask(request, about: path, timeout: PartitionNode.watchTime + .seconds(3)))
    }

    package func patch(_ path: ActorPath, _ patch: StatePatch) async throws -> UInt64 {
        try JSON.decode(from: await self.ask(.patch(path: path.description, patch), about: path))
    }

    package func retry(_ path: ActorPath) async throws -> String {
        try await self.unblock(path, at: self.head(of: path), isSkipping: false)
    }

    package func skip(_ path: ActorPath, message: String?) async throws -> String {
        let head = try await self.head(of: path)
        if let message, message != head.id {
            throw MeshError(.conflict, "nothing was skipped, because the next message of \(path) is \(head.id)")
        }
        guard message != nil || head.isStuck == true else {
            throw MeshError(
                .conflict, "nothing was skipped, because \(path) is not known to be stuck",
                hint: "to give up its next message anyway, name it with --message \(head.id)")
        }
        return try await self.unblock(path, at: head, isSkipping: true)
    }

    private func head(of path: ActorPath) async throws -> HeadMessage {
        try JSON.decode(from: await self.ask(.head(path: path.description), about: path))
    }

    private func unblock(_ path: ActorPath, at head: HeadMessage, isSkipping: Bool) async throws -> String {
        _ = try await self.ask(.unblock(path: path.description, head, isSkipping: isSkipping), about: path)
        return head.id
    }

    private func ask(
        _ request: ActorService.Request, about path: ActorPath, timeout: Duration = Runtime.repairTimeout
    ) async throws -> [UInt8] {
        try self.refuseDataOfSystemActor(at: path)
        try await self.awaitMesh()
        return try await self.askLeader(request, of: self.partitions.partition(of: path), timeout: timeout)
    }
}
