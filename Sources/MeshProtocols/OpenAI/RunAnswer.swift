internal import HTTPTypes
internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshGateway
internal import MeshRuns
internal import MeshServices

/// Turns the events of a run into one text that only grows, as OpenAI's clients expect it.
struct RunAnswer {
    struct End {
        /// What the reader still lacks.
        var text: String
        /// The calls of the client's tools.
        var calls: [ToolCall] = []
        var isTruncated = false
        /// The question that the text ends with.
        var question: QuestionName?
    }

    private let run: String
    private let streams: Bool
    /// Otherwise a question is an error.
    var asksInProse = true
    /// See `HTTPFailure.init(ended:isShaped:)`.
    var isShaped = false
    /// The step whose chunks are being forwarded. Those of concurrent steps would interleave, and are skipped.
    private var current: String?
    private var forwarded: Set<String> = []
    private var skipped: Set<String> = []
    /// The text of the last step that was forwarded.
    private var lastText = ""
    private var callsClient = false
    private(set) var usage = Usage()
    private(set) var end: End?
    /// False once the run has ended or waits for a person.
    private(set) var needsCancel = true

    init(run: String, streams: Bool) {
        self.run = run
        self.streams = streams
    }

    /// Reads a part to its end, and passes on the text that comes before that.
    mutating func read(
        _ part: RunPart, from service: AgentService, skipsAnswered: Bool, send: (String) async throws -> Void
    ) async throws -> End {
        try await part.read(from: service, skipsAnswered: skipsAnswered) { event, isNew in
            guard isNew, !part.isRepeated || ![.chunk, .step].contains(event.kind) else { return }
            if let text = try self.add(event) { try await send(text) }
        }
        guard let end = self.end else { throw CancellationError() }
        if let question = end.question { await service.questions.noteShown(question) }
        return end
    }

    /// Returns the text to send now. Throws if the request cannot get an answer.
    mutating func add(_ event: RunEvent) throws(HTTPFailure) -> String? {
        let step = event.body.step ?? ""
        let data = event.body.data
        guard event.isOwn(of: self.run) else { return nil }
        switch event.kind {
        case .started: self.skipped = []
        case .chunk where self.streams: return self.forward(data.text, of: step)
        case .reset where self.forwarded.contains(step): throw .streamReset(run: self.run)
        case .reset: self.skipped.remove(step)
        case .step where data["ended"]?.string != nil:
            if step == self.current { self.current = nil }
            if step == ClientRequest.step { self.callsClient = true }
            self.usage = self.usage + ((try? JSON.decode(from: JSON.encode(data["usage"] ?? .null))) ?? Usage())
        case .inputRequired:
            self.needsCancel = false
            guard self.asksInProse else { throw .inputRequired(run: self.run, prompt: data["prompt"]?.string) }
            let name = QuestionName(run: event.body.run, question: data["id"]?.text ?? "")
            self.end = End(text: self.separator + name.message(asking: data), question: name)
        case .completed:
            self.needsCancel = false
            self.end = self.end(of: data)
        case .failed, .canceled:
            self.needsCancel = false
            throw HTTPFailure(ended: data, isShaped: self.isShaped)
        default: break
        }
        return nil
    }

    private var separator: String { self.forwarded.isEmpty ? "" : "\n\n" }

    private mutating func forward(_ text: String, of step: String) -> String? {
        var separator = ""
        if step != self.current {
            guard self.current == nil, !self.skipped.contains(step) else {
                self.skipped.insert(step)
                return nil
            }
            separator = self.separator
            self.current = step
            self.lastText = ""
            self.forwarded.insert(step)
        }
        self.lastText += text
        return separator + text
    }

    private func end(of run: JSONValue) -> End {
        let output = run["output"] ?? .null
        let text = self.callsClient ? output["text"]?.string ?? "" : output == .null ? "" : output.text
        return End(
            text: text.isEmpty || text == self.lastText ? "" : self.separator + text,
            calls: self.callsClient ? ToolCall.all(in: output) : [], isTruncated: run["truncated"] == true)
    }
}
