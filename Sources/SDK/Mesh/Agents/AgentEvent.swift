public import MeshAPI

/// An event of a run or of one of its descendants. ``run`` and ``parentRun`` rebuild the call tree.
public struct AgentEvent: Sendable {
    /// What has happened, and what ``AgentEvent/data`` then is.
    public enum Kind: String, Sendable {
        /// The run has begun. The data is its input.
        case started
        /// The agent has reported progress.
        case progress
        /// An element of a streaming agent's stream, or text of a step.
        case chunk
        /// A step has begun or ended. Only a mesh sends it.
        case step
        /// Discard the chunks so far of this run and step.
        case reset
        /// The run waits for a person. The data is a `Question`.
        case inputRequired = "input_required"
        /// The run has ended. The data is its output.
        case completed
        /// The run has ended. The data is an `AgentError`.
        case failed
        /// The run was aborted, or its parent no longer needs it.
        case canceled
    }

    /// Shared by all events of a run.
    final class Origin: Sendable {
        let run: String
        let agent: String
        let parentRun: String?
        let parentAgent: String?

        init(run: String, agent: String, parentRun: String?, parentAgent: String?) {
            self.run = run
            self.agent = agent
            self.parentRun = parentRun
            self.parentAgent = parentAgent
        }
    }

    /// What has happened.
    public let kind: Kind
    /// The key of the step that it belongs to. Outside steps, chunks and progress have `body`.
    public let step: String?
    /// On a mesh, where a later reader can continue.
    public let cursor: String?
    let origin: Origin
    let payload: Payload

    /// The id of the run that it belongs to.
    public var run: String { self.origin.run }
    /// The name of that run's agent.
    public var agent: String { self.origin.agent }
    /// The id of the run that called it; nil for the root.
    public var parentRun: String? { self.origin.parentRun }
    /// The name of the agent that called it; nil for the root.
    public var parentAgent: String? { self.origin.parentAgent }
    /// The event's value as JSON, or null if it cannot be encoded.
    public var data: JSONValue { JSONValue((try? ExactJSON(unchecked: self.payload, as: "")) ?? .null) }

    /// The event's value. In one process, a value that has this type is returned without a conversion.
    public func value<Value: Decodable>(as type: Value.Type = Value.self) throws(AgentError) -> Value {
        try convert(self.payload, code: .invalidValue, as: "the data of the event '\(self.kind.rawValue)'")
    }
}
