internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

extension Runtime {
    /// Nil if the actor's record has none, or the leader does not answer.
    func lastChange(of path: ActorPath, at leader: NodeID?) async -> ExplainView.Change? {
        guard let leader, !path.isReserved, self.supports(.currentFormats) else { return nil }
        let answer = try? await self.ask(
            .lastChange(path: path.description), on: leader, timeout: self.configuration.listingTimeout)
        return answer.flatMap { try? JSON.decode(ExplainView.Change.self, from: $0) }
    }
}

extension PartitionNode {
    func lastChange(of path: ActorPath) async throws -> ExplainView.Change? {
        let lists = try await self.readAsLeader(ActorRecords.versionReads(of: path), of: self.partition(of: path))
        guard let entry = lists.joined().first, let change = try ActorRecord(decoding: entry.value).lastChange else {
            return nil
        }
        return ExplainView.Change(
            at: change.time, method: change.method.isEmpty ? nil : change.method,
            caller: change.caller.isEmpty ? nil : change.caller)
    }
}
