public import MeshAPI
public import MeshRuns

/// An event of a run or of one of its descendants.
public struct RunEvent: Sendable {
    public enum Kind: String, Sendable {
        case started, progress, chunk, reasoning, step, reset, completed, failed, canceled
        case inputRequired = "input_required"
    }

    /// The event's JSON.
    public struct Body: Codable, Sendable {
        public var run: String
        public var agent: String
        @Nullable public var parentRun: String?
        @Nullable public var parentAgent: String?
        public var attempt: Int
        @Nullable public var step: String?
        public var data: JSONValue

        private enum CodingKeys: String, CodingKey {
            case run, agent, attempt, step, data
            case parentRun = "parent_run"
            case parentAgent = "parent_agent"
        }
    }

    public var kind: Kind
    /// Resumes the stream after this event, at any node.
    public var cursor: String
    public var body: Body
    /// It is of a run that continues the one whose events were asked for.
    package var isOfSuccessor = false

    /// Whether it is of the run that is being followed or of a successor, and not of a child.
    package func isOwn(of run: String) -> Bool { self.body.run == run || self.isOfSuccessor }

    /// The end of a run that continues as a new one.
    package var isHandover: Bool { self.kind == .completed && self.body.data["continued_as"]?.string != nil }
}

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
