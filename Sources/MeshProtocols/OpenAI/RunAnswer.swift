internal import HTTPTypes
internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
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

    /// What a reader gets before the end.
    enum Piece {
        case text(String)
        case reasoning(String)
        /// Nothing has come for a while. Clients give up a stream that has only comments, so it needs an event.
        case silence
    }

    private static let silenceMax = Duration.seconds(5)

    private let run: String
    private let streams: Bool
    /// Otherwise a question is an error.
    var asksInProse = true
    /// See `HTTPFailure.init(ended:isShaped:)`.
    var isShaped = false
    /// Otherwise the reader gets no reasoning.
    var showsReasoning = false
    /// The request limits the answer's tokens, so reaching a limit before any text is no error either.
    var hasTokenLimit = false
    /// The run is deleted once its answer has been read, unless a later request may need it.
    var deletesRun = false
    /// The step whose chunks are being forwarded. Those of concurrent steps would interleave, and are skipped.
    private var current: String?
    private var forwarded: Set<String> = []
    private var skipped: Set<String> = []
    /// The text of the last step that was forwarded.
    private var lastText = ""
    /// The step whose reasoning was forwarded last. That of others is skipped while it is open.
    private var thinker: (step: String, isOpen: Bool)?
    private var callsClient = false
    private(set) var usage = Usage()
    /// That of the last step which has read tokens.
    private(set) var lastUsage = Usage()
    private(set) var end: End?
    /// False once the run has ended or waits for a person.
    private(set) var needsCancel = true

    init(run: String, streams: Bool) {
        self.run = run
        self.streams = streams
    }

    /// Reads a part to its end, and passes on what comes before that.
    mutating func read(
        _ part: RunPart, from service: AgentService, skipsAnswered: Bool, send: (Piece) async throws -> Void
    ) async throws -> End {
        var sent = ContinuousClock.now
        try await part.readWithPauses(from: service, skipsAnswered: skipsAnswered) { event, isNew in
            var piece: Piece?
            if let event {
                guard isNew, !part.isRepeated || ![.chunk, .reasoning, .step].contains(event.kind) else { return }
                piece = try self.add(event).map(Piece.text) ?? self.reasoning(in: event).map(Piece.reasoning)
            } else if self.needsCancel, ContinuousClock.now - sent >= Self.silenceMax {
                piece = .silence
            }
            guard let piece else { return }
            try await send(piece)
            sent = .now
        }
        guard let end = self.end else { throw CancellationError() }
        if let question = end.question { await service.questions.noteShown(question) }
        // A repeated answer to a question must find its run, or it would start another.
        if self.deletesRun, end.question == nil, part.after == nil, !part.isRepeated,
            end.calls.allSatisfy({ ClientRequest.runWithHistory(ofCall: $0.id) == nil })
        {
            // Otherwise it expires.
            try? await service.continuations.delete(part.run)
        }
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
            // Later requests reuse a summary only while its run exists.
            if data["kind"]?.string == StepKind.cut.rawValue { self.deletesRun = false }
            if step == self.thinker?.step { self.thinker?.isOpen = false }
            let usage = (try? JSON.decode(Usage.self, from: JSON.encode(data["usage"] ?? .null))) ?? Usage()
            self.usage = self.usage + usage
            if usage.tokensIn > 0 { self.lastUsage = usage }
        case .inputRequired:
            self.needsCancel = false
            guard self.asksInProse else { throw .inputRequired(run: self.run, prompt: data["prompt"]?.string) }
            let name = QuestionName(run: event.body.run, question: data["id"]?.text ?? "")
            self.end = End(text: self.separator + name.message(asking: data), question: name)
        case .completed:
            self.needsCancel = false
            self.end = self.end(of: data)
        case .failed
        where self.hasTokenLimit && data["error"]?["code"]?.string == AgentError.Code.modelTruncated.rawValue:
            self.needsCancel = false
            self.end = End(text: "", isTruncated: true)
        case .failed, .canceled:
            self.needsCancel = false
            throw HTTPFailure(ended: data, isShaped: self.isShaped)
        default: break
        }
        return nil
    }

    private mutating func reasoning(in event: RunEvent) -> String? {
        guard self.showsReasoning, event.kind == .reasoning, let step = event.body.step,
            let text = event.body.data.string,
            !text.isEmpty
        else { return nil }
        if step == self.thinker?.step { return text }
        guard self.thinker?.isOpen != true else { return nil }
        let separator = self.thinker == nil ? "" : "\n\n"
        self.thinker = (step, true)
        return separator + text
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
