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
}

/// The events of a run and its descendants, from a position.
public struct RunEvents: Sendable {
    let service: AgentService
    let id: String
    let cursor: EventCursor

    /// Delivers batches until the run has ended. An empty batch comes at least every few seconds.
    public func read(_ deliver: ([RunEvent]) async throws -> Void) async throws {
        var reader = EventReader(service: self.service, root: self.id, cursor: self.cursor)
        try await reader.read(deliver)
    }
}
