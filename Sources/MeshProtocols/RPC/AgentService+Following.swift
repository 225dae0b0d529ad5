internal import MeshEngine
internal import MeshJournal

extension AgentService {
    private struct Enough: Error {}

    /// Passes on the events after `cursor`, until the run ends or `body` returns false. The text of a step
    /// that was in progress comes from its start.
    ///
    /// `idle` is called for a batch without events, which comes at least every few seconds. It too can end the reading.
    func follow(
        _ id: String, after cursor: String?, idle: () async throws -> Bool = { true },
        while body: (RunEvent) async throws -> Bool
    ) async throws {
        do {
            try await inOwnTask { try await self.continuations.events(of: id, after: cursor) }.read { batch in
                if batch.isEmpty, try await !idle() { throw Enough() }
                for event in batch { guard try await body(event) else { throw Enough() } }
            }
        } catch is Enough {}
    }
}
