internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import Synchronization

/// Watches one attempt's steps, for their records and their traces.
final class StepObserver: Sendable {
    private struct State {
        var isOff = false
        /// Until a step's start has taken them into the journal.
        var guardrails: RawJSON?
        var conversation: StepRecord.Conversation?
        /// The ids of the conversation's texts, and its files.
        var texts: Set<String> = []
        var files: [ChatFile] = []
    }

    /// Larger arguments may repeat earlier ones, as a growing list of messages does.
    private static let plainBytesMax = 512
    private static let poolBytesMax = 32 << 20
    private static let depthMax = 2 * AgentLimits.valueDepthMax

    private let state = Mutex(State())
    /// Loaded when it is first needed.
    private let pool = Mutex<RequestPool?>(nil)

    var isOff: Bool { self.state.withLock { $0.isOff } }

    func turnOff() { self.state.withLock { $0.isOff = true } }

    func keep(guardrails: RawJSON?) { self.state.withLock { $0.guardrails = guardrails } }

    /// Adds what a reader must know to show the step.
    func mark(_ start: inout StepStart) {
        let (isOff, guardrails) = self.state.withLock { ($0.isOff, $0.guardrails) }
        (start.isUnrecorded, start.guardrails) = isOff ? (true, nil) : (nil, guardrails)
    }

    func note(_ messages: [ChatMessage], of conversation: StepRecord.Conversation) {
        guard self.state.withLock({ !$0.isOff && conversation.from < $0.conversation?.from ?? .max }) else { return }
        let texts = Set(messages.flatMap(\.sharedTexts).map { RequestPool.id(of: Array($0.utf8)) })
        let files = messages.flatMap { $0.files ?? [] }
        self.state.withLock { state in
            guard conversation.from < state.conversation?.from ?? .max else { return }
            state.conversation = conversation
            state.texts = texts
            state.files = files
        }
    }

    /// Gives the step's requests its trace context, and collects what they report.
    func observe(_ start: StepStart, of attempt: Attempt, _ body: () async -> StepEnd) async -> Telemetry.Step {
        let activity = StepActivity(
            traceparent: attempt.withHistory { $0.record.trace }?.traceparent(of: start.key),
            keepsContent: attempt.service.telemetry?.capturesContent == true)
        let began = wallClock()
        let step =
            attempt.service.settings.isEphemeral
            ? nil : WaitingStep(attempt: attempt, key: start.key, isOnce: start.once == true)
        var caller = ModelCaller(attempt.record)
        caller.needsPrice = { try await attempt.needsPrice() }
        var end = await StepActivity.$current.withValue(activity) { [caller] in
            await ModelCaller.$current.withValue(caller) {
                await WaitingStep.$current.withValue(step) { await body() }
            }
        }
        if activity.notes.isUnpriced, attempt.record.open?.costs.budget?.cost != nil {
            activity.warn("budget.cost does not count this step, since its model has no price")
        }
        let notes = activity.notes
        if end.usage != nil { end.model = notes.model?.clipped(to: AgentLimits.modelNameLengthMax) }
        // A worker that calls a model itself may count tokens without a cost.
        if let usage = end.usage, notes.isUnpriced || (notes.provider == nil && usage.cost == 0 && usage != Usage()) {
            end.isUnpriced = true
        }
        if start.undo == true, end.error == nil { end.undo = true }
        if notes.finishReason == "length" { end.isTruncated = true }
        if !notes.warnings.isEmpty {
            end.warnings = notes.warnings.map { Secrets.redactor.redact($0).clipped(to: AgentLimits.noteLengthMax) }
        }
        if start.isUnrecorded != true, !attempt.service.settings.isEphemeral {
            end.record = self.record(notes, error: end.error, of: attempt)
        }
        return Telemetry.Step(start: start, end: end, notes: notes, began: began, ended: wallClock())
    }

    /// Nil if there is nothing to keep.
    private func record(_ notes: StepActivity.Notes, error: AgentError?, of attempt: Attempt) -> RawJSON? {
        guard notes.input != nil || !notes.tries.isEmpty else { return nil }
        let redactor = Secrets.redactor
        var record = StepRecord(input: notes.input.map { redactor.redact($0) })
        if let input = record.input, (try? input.checkSize(as: "")) == nil { record.input = "[too large to record]" }
        let tries = notes.tries.map { one in
            var one = one
            if one.ended == nil { (one.ended, one.error) = (wallClock(), error) }
            one.error = one.error.map { AgentError(wrapping: redactor.redact($0)) }
            return one
        }
        record.tries = tries.isEmpty ? nil : tries
        if let members = record.input?.object, JSON.encode(members.values).count > Self.plainBytesMax {
            record.input = nil
            record.arguments = self.pack(members, into: &record, of: attempt) { [.text($0)] }
        }
        if var request = notes.request {
            // Some providers take a model's arguments as objects, and the journal could not be read with any depth.
            request.body = request.body.mapValues { $0.depth <= Self.depthMax ? $0 : "[too deep to record]" }
            self.add(request, to: &record, of: attempt)
        }
        return RawJSON(encoding: record)
    }

    private func add(_ request: StepActivity.Request, to record: inout StepRecord, of attempt: Attempt) {
        let state = self.state.withLock { $0 }
        let own: [ChatFile] = attempt.withHistory { history in
            guard !request.files.isEmpty else { return [] }
            let found =
                attempt.findings.withLock { Array($0.byKey.values) }
                + history.steps.values.compactMap { $0.end?.findings }
            let own = [history.record.attachments] + found.map(\.attachments)
            return own.flatMap { $0?.files ?? [] }
        }
        // A file of another size was converted or redacted, so its stored bytes are not what the model got.
        let files = request.files.filter { file in
            file.blob != nil && file.size >= RequestPool.sharedBytesMin
                && (own + state.files).contains { $0.blob == file.blob && $0.size == file.size }
        }
        record.request = self.pack(JSONObject(request.body), into: &record, of: attempt) { text in
            let bytes = Array(text.utf8)
            if !state.texts.isEmpty, case let id = RequestPool.id(of: bytes), state.texts.contains(id) {
                return [.outside(id: id, size: nil)]
            }
            return Self.pieces(of: bytes[...], with: files[...])
        }
        if !state.texts.isEmpty || !state.files.isEmpty { record.conversation = state.conversation }
    }

    private func pack(
        _ body: JSONObject, into record: inout StepRecord, of attempt: Attempt, pieces: (String) -> [RequestPool.Piece]
    ) -> JSONValue {
        let steps = attempt.withHistory { $0.steps }
        let (packed, additions) = self.pool.withLock { stored in
            var pool = stored.take() ?? RequestPool(steps.values.lazy.compactMap { $0.end?.decodedRecord })
            // A new pool stores again what it needs.
            defer { stored = pool.bytes > Self.poolBytesMax ? RequestPool() : pool }
            return pool.add(body, pieces: pieces)
        }
        if !additions.isEmpty { record.additions = (record.additions ?? []) + additions }
        return packed
    }

    /// Providers take a file as base64 at the end of a string, and a text file within a message.
    private static func pieces(of text: ArraySlice<UInt8>, with files: ArraySlice<ChatFile>) -> [RequestPool.Piece] {
        for (index, file) in zip(files.indices, files) where file.size <= text.count {
            guard let bytes = file.bytes else { continue }
            let isBinary = ["image/", "audio/", "application/pdf"].contains { file.mediaType.hasPrefix($0) }
            var found = isBinary ? nil : text.firstRange(of: bytes)
            let length = (bytes.count + 2) / 3 * 4
            if found == nil, length...length + 256 ~= text.count,
                Array(text.suffix(length)) == Array(Base64.encode(bytes).utf8)
            {
                found = text.endIndex - length..<text.endIndex
            }
            guard let found else { continue }
            return self.pieces(of: text[..<found.lowerBound], with: files[(index + 1)...])
                + [.outside(id: RequestPool.id(of: Array(text[found])), size: file.size)]
                + self.pieces(of: text[found.upperBound...], with: files[(index + 1)...])
        }
        return [.text(String(decoding: text, as: UTF8.self))]
    }
}
