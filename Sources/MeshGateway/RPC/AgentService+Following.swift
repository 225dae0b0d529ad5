internal import MeshAgents

extension AgentService {
    private struct Enough: Error {}

    /// Passes on the events after `run` was read, until the run ends or `body` returns false. The text of a step
    /// that was in progress comes from its start.
    func follow(_ run: RunHistory, id: String, while body: (RunEvent) async throws -> Bool) async throws {
        do {
            try await self.events(of: id, after: run.eventCursor).read { batch in
                for event in batch { guard try await body(event) else { throw Enough() } }
            }
        } catch is Enough {}
    }
}
