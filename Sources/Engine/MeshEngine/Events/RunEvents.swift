public import MeshJournal

/// The events of a run and its descendants, from a position.
public struct RunEvents: Sendable {
    let service: AgentService
    let id: String
    let cursor: EventCursor
    /// The run that was asked for, if the events go on with its successors.
    var followed: String?

    /// Delivers batches until the run has ended. An empty batch comes at least every few seconds.
    public func read(_ deliver: ([RunEvent]) async throws -> Void) async throws {
        var next = String?.some(self.id)
        var cursor = self.cursor
        while let id = next {
            var reader = EventReader(service: self.service, root: id, cursor: cursor)
            try await reader.read { all in
                let batch = self.service.caller.browser == nil ? all : all.filter { $0.isForBrowser(following: id) }
                guard self.followed ?? id != id else { return try await deliver(batch) }
                try await deliver(
                    batch.map {
                        RunEvent(
                            kind: $0.kind, cursor: id + ":" + $0.cursor, body: $0.body, isOfSuccessor: $0.body.run == id
                        )
                    })
            }
            guard self.followed != nil else { return }
            next = try await reader.successor()
            cursor = EventCursor()
        }
    }
}
