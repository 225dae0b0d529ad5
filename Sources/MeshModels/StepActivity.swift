public import MeshAPI
internal import Synchronization

/// Connects the step that is executing with the requests that it makes. They get its trace context, and report what
/// they were, for its span and its usage.
public final class StepActivity: Sendable {
    public struct Notes: Sendable {
        /// The model that answered, or the last one that was tried.
        public var model: String?
        public var provider: String?
        public var host: String?
        public var finishReason: String?
        public var toolCallID: String?
        /// What the step's requests had to leave out.
        public var warnings: [String] = []
        /// A model without a price has answered.
        public var isUnpriced = false
        /// These three are kept only with `keepsContent`.
        public var messages: [ChatMessage]?
        public var reply: ChatMessage?
        public var toolArguments: String?
    }

    @TaskLocal public static var current: StepActivity?

    /// The W3C `traceparent` for outgoing requests; nil if the run has no trace.
    public let traceparent: String?
    private let keepsContent: Bool
    private let state = Mutex(Notes())

    public init(traceparent: String?, keepsContent: Bool) {
        self.traceparent = traceparent
        self.keepsContent = keepsContent
    }

    public var notes: Notes { self.state.withLock { $0 } }

    /// For a model that a worker has called.
    public func note(model: String) { self.state.withLock { $0.model = model } }

    /// Warnings are recorded with the step, so their number is limited.
    public func warn(_ warning: String) {
        self.state.withLock { if $0.warnings.count < 8, !$0.warnings.contains(warning) { $0.warnings.append(warning) } }
    }

    public func note(toolCall id: String, arguments: JSONValue) {
        let text = self.keepsContent ? arguments.json : nil
        self.state.withLock { ($0.toolCallID, $0.toolArguments) = (id.isEmpty ? nil : id, text) }
    }

    func note(_ request: ChatRequest, to candidate: ModelCandidate) {
        self.state.withLock { notes in
            (notes.model, notes.provider) = (candidate.model, candidate.providerName)
            notes.host = candidate.endpoint?.host
            if self.keepsContent { notes.messages = request.messages }
        }
    }

    func noteUnpriced() { self.state.withLock { $0.isUnpriced = true } }

    func note(_ reply: ChatReply) {
        reply.warnings.forEach(self.warn)
        self.state.withLock { notes in
            notes.finishReason = reply.isTruncated ? "length" : reply.toolCalls.isEmpty ? "stop" : "tool_call"
            if self.keepsContent { notes.reply = ChatMessage(.assistant, reply.text, toolCalls: reply.toolCalls) }
        }
    }
}
