public import MeshAPI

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
