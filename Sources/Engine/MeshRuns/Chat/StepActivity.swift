public import MeshAPI
internal import Synchronization

/// Connects the step that is executing with the requests that it makes. They get its trace context, and report what
/// they were, for its record, its span and its usage.
public final class StepActivity: Sendable {
    /// One request to a model, or one call of a worker's function. Journals store it.
    package struct Try: Codable, Sendable {
        package var model: String?
        package var provider: String?
        /// In milliseconds since 1970.
        package var started: UInt64
        package var ended: UInt64?
        package var error: AgentError?

        private enum CodingKeys: String, CodingKey { case model, provider, started, ended, error }
    }

    /// What a model was sent. Credentials travel in headers, and are no part of it.
    package struct Request: Sendable {
        package var body: [String: JSONValue]
        /// Those of the conversation, with their bytes.
        package var files: [ChatFile]

        package init(body: [String: JSONValue], files: [ChatFile]) { (self.body, self.files) = (body, files) }
    }

    /// A search for passages, for the step's span.
    package struct Search: Sendable {
        package typealias Match = (id: String, score: Double, content: String)

        package var source: String
        package var query: String
        package var found: [Match] = []
    }

    public struct Notes: Sendable {
        /// These three are for the step's record.
        package var input: JSONValue?
        package var request: Request?
        package var tries: [Try] = []
        package var search: Search?
        /// A provider has answered one of its requests.
        package var wasServed = false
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

    private static let triesMax = 64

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

    /// What the step works on. The outermost caller knows best, so the first value holds.
    package func note(input: JSONValue) { self.state.withLock { $0.input = $0.input ?? input } }

    package func note(search query: String, in source: String) {
        self.state.withLock { $0.search = Search(source: source, query: query) }
    }

    package func note(found: [Search.Match]) { self.state.withLock { $0.search?.found = found } }

    /// A try begins. It has no request if the model cannot even be asked.
    package func beginTry(of model: String, at provider: String, sending request: Request? = nil) {
        let begun = Try(model: model, provider: provider, started: wallClock())
        self.state.withLock { notes in
            notes.request = request ?? notes.request
            // The router has begun this try already.
            if request != nil, let last = notes.tries.last, last.ended == nil { return }
            notes.tries = notes.tries.suffix(Self.triesMax - 1) + [begun]
        }
    }

    /// A worker has called the step's function again after this error.
    package func noteFailedTry(_ error: AgentError, started: UInt64, ended: UInt64) {
        self.state.withLock {
            $0.tries = $0.tries.suffix(Self.triesMax - 1) + [Try(started: started, ended: ended, error: error)]
        }
    }

    /// The worker's last call, which ends with the step.
    package func noteLastTry(started: UInt64) { self.state.withLock { $0.tries.append(Try(started: started)) } }

    /// Does nothing if the last try has ended.
    package func endTry(with error: AgentError?) {
        self.state.withLock { notes in
            guard let last = notes.tries.indices.last, notes.tries[last].ended == nil else { return }
            (notes.tries[last].ended, notes.tries[last].error) = (wallClock(), error)
        }
    }

    package func note(_ request: ChatRequest, to model: String, at provider: String, host: String?) {
        self.beginTry(of: model, at: provider)
        self.state.withLock { notes in
            notes.model = model
            notes.provider = provider
            notes.host = host
            if self.keepsContent { notes.messages = request.messages }
        }
    }

    package func noteServed() { self.state.withLock { $0.wasServed = true } }

    package func noteUnpriced() { self.state.withLock { $0.isUnpriced = true } }

    package func note(_ reply: ChatReply) {
        self.endTry(with: nil)
        reply.warnings.forEach(self.warn)
        self.state.withLock { notes in
            notes.finishReason = reply.isTruncated ? "length" : reply.toolCalls.isEmpty ? "stop" : "tool_call"
            if self.keepsContent { notes.reply = ChatMessage(.assistant, reply.text, toolCalls: reply.toolCalls) }
        }
    }
}
