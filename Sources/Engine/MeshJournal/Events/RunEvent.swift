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

        package init(
            run: String, agent: String, parentRun: String? = nil, parentAgent: String? = nil, attempt: Int,
            step: String? = nil, data: JSONValue
        ) {
            self.run = run
            self.agent = agent
            self.parentRun = parentRun
            self.parentAgent = parentAgent
            self.attempt = attempt
            self.step = step
            self.data = data
        }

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

    package init(kind: Kind, cursor: String, body: Body, isOfSuccessor: Bool = false) {
        self.kind = kind
        self.cursor = cursor
        self.body = body
        self.isOfSuccessor = isOfSuccessor
    }

    /// Whether it is of the run that is being followed or of a successor, and not of a child.
    package func isOwn(of run: String) -> Bool { self.body.run == run || self.isOfSuccessor }

    /// The end of a run that continues as a new one.
    package var isHandover: Bool { self.kind == .completed && self.body.data["continued_as"]?.string != nil }
}
