internal import MeshAPI
internal import MeshRuns

/// Builds a run's exchange from its journal, however the run has ended.
///
/// The notes of an attempt only refine it: they have the input after its guardrails, and each result as it was worded.
struct ExchangeBuilder {
    /// A steering message, or a model's calls with their results.
    struct Round {
        var messages: [ExchangeMessage]
        /// A tool may have had an effect.
        var hasBegun = false
        /// A retry has copied it from an earlier run.
        var isCopied = false
        /// The ids of the calls that may or may not have taken effect.
        var uncertainCalls: Set<String> = []
    }

    static let notExecuted = "Error: the call was not executed."
    /// The size limit for a result in a list of calls.
    private static let listedBytesMax = 1_000
    private static let unknownOutcome =
        "Error: the call was stopped before its result was known. It may have taken effect."

    private let history: RunHistory
    private let notes: Turn.Notes
    private let steps: [RunHistory.Step]
    /// The steps inside each step.
    private let inner: [String: [RunHistory.Step]]
    /// The keys of the steps that were undone.
    private let undone: Set<String>

    init(_ history: RunHistory, _ notes: Turn.Notes) {
        self.history = history
        self.notes = notes
        self.steps = history.orderedSteps
        var inner: [String: [RunHistory.Step]] = [:]
        for step in self.steps {
            for outer in StepKey.outerKeys(of: step.start.key) { inner[outer, default: []].append(step) }
        }
        self.inner = inner
        self.undone = Set(
            self.steps.filter { $0.start.kind == .undo && $0.end != nil && $0.end?.error == nil }.map {
                String(($0.start.of ?? $0.start.key).dropFirst(WorkerFrame.undoPrefix.count))
            })
    }

    /// Nil if the run adds nothing.
    ///
    /// - Parameters:
    ///   - isAnswered: the function has returned, so the answer that it has remembered counts.
    ///   - partialText: what a canceled run has streamed last.
    func parts(endingAs end: RunEnd, isAnswered: Bool, partialText: String?, at time: UInt64)
        -> (opening: [ExchangeMessage], rounds: [Round], ending: [ExchangeMessage])?
    {
        let style = self.notes.isCallers && isAnswered ? .remembered : self.notes.style
        let rounds = style == .remembered ? [] : self.rounds(as: style, error: end.error)
        let mayAdd = isAnswered || end.status == .canceled && !self.notes.isCallers
        guard mayAdd || rounds.contains(where: \.hasBegun) else { return nil }
        var remembered = self.notes.remembered.map { ExchangeMessage($0, time: time) }[...]
        var opening = Array(remembered.prefix(remembered.firstIndex { $0.chat.role == .user }.map { $0 + 1 } ?? 0))
        remembered = remembered.dropFirst(opening.count)
        opening += remembered.filter { $0.chat.role == .system }
        if !opening.contains(where: { $0.chat.role == .user }),
            style != .remembered || self.history.record.open?.closing != nil
        {
            var files = style == .rounds || style == .calls ? self.history.record.attachments?.own ?? [] : []
            // The next run filters only the text, so of unchecked files only the names stay.
            for index in files.indices where self.notes.checksInput { files[index].blob = nil }
            let question = ChatMessage(.user, self.history.input.text, files: files)
            opening.append(ExchangeMessage(question, mark: self.notes.checksInput ? .unchecked : nil))
        }
        opening = opening.filter { $0.chat.role == .system } + opening.filter { $0.chat.role != .system }
        for index in opening.indices { opening[index].time = self.history.record.created }
        var ending =
            isAnswered || style == .remembered ? Self.closed(remembered.filter { $0.chat.role != .system }) : []
        guard let last = ending.last ?? rounds.last?.messages.last ?? opening.last else { return nil }
        // Some models require alternating roles, so a run that has no answer still ends with a message of the assistant.
        if !isAnswered, last.chat.role != .assistant || partialText != nil {
            let text = end.status == .canceled ? partialText ?? "[canceled]" : "[failed: \(end.error?.code ?? "error")]"
            ending.append(ExchangeMessage(ChatMessage(.assistant, text), time: time))
        }
        return (opening, rounds, ending)
    }

    /// Gives each call that a function has remembered a result.
    private static func closed(_ messages: [ExchangeMessage]) -> [ExchangeMessage] {
        messages.filter { $0.chat.role != .tool }.flatMap { message in
            [message]
                + (message.chat.toolCalls ?? []).map { call in
                    messages.first { $0.chat.toolCallID == call.id }
                        ?? ExchangeMessage(
                            ChatMessage(.tool, Self.unknownOutcome, toolCallID: call.id, toolName: call.name))
                }
        }
    }

    func rounds(as style: ExchangeStyle, error: AgentError? = nil) -> [Round] {
        var rounds = [Round]()
        var steered = Set<String>()
        func addSteering(_ step: RunHistory.Step?) {
            guard let step, let message = Steering.message(of: step), steered.insert(step.start.key).inserted else {
                return
            }
            rounds.append(Round(messages: [message], isCopied: step.start.copy != nil))
        }
        var listed: Set<String> = []
        for (position, step) in self.steps.enumerated() {
            let key = step.start.key
            if style == .calls, !listed.contains(key), let call = self.delegation(step) {
                rounds.append(self.round(of: [(call, key, step)], by: step, reply: nil, error: error))
            }
            guard let reply = step.reply, self.keeps(step, reply, as: style) else { continue }
            for run in reply.steered ?? [] { addSteering(self.history.steps[Steering.keyPrefix + run]) }
            var executed = self.notes.style == .chats ? self.workerTools(after: position) : []
            let calls = (reply.calls ?? []).enumerated().map { index, call -> Call in
                let key = "\(key)/\(index)"
                listed.insert(key)
                let same = executed.indices.filter { executed[$0].start.name == call.name }
                let match =
                    same.first { executed[$0].start.purpose?.arguments == call.arguments }
                    ?? same.first { executed[$0].start.purpose?.arguments == nil }
                let own = self.step(of: call, at: key, by: step) ?? match.map { executed.remove(at: $0) }
                return (self.notes.calls[key]?.call ?? call, key, own)
            }
            guard !calls.isEmpty else { continue }
            rounds.append(self.round(of: calls, by: step, reply: style == .calls ? nil : reply, error: error))
        }
        // The model has not answered these any more.
        self.steps.forEach(addSteering)
        return rounds
    }

    private typealias Call = (call: ToolCall, key: String, step: RunHistory.Step?)

    /// A retry that asks the model again has copies of the earlier answer's calls, until the new ones replace them.
    private func step(of call: ToolCall, at key: String, by answer: RunHistory.Step) -> RunHistory.Step? {
        guard let step = self.history.steps[key] else { return nil }
        guard step.start.copy != nil, answer.start.copy == nil, self.notes.calls[key]?.result == nil,
            let input = step.end?.decodedRecord?.input
        else { return step }
        return input == (try? JSON.decode(JSONValue.self, from: call.arguments.utf8)) ? step : nil
    }

    private func keeps(_ step: RunHistory.Step, _ reply: ModelStep.Reply, as style: ExchangeStyle) -> Bool {
        switch style {
        case .remembered: false
        case .rounds: !step.start.key.contains("/")
        case .calls: true
        case .chats: reply.usesHistory == true || self.notes.chatKeys.contains(step.start.key)
        }
    }

    /// The call of a supervisor or a swarm, whose models ask for it in their text.
    private func delegation(_ step: RunHistory.Step) -> ToolCall? {
        let key = step.start.key
        let isOfModel = self.history.steps[String(StepKey.branch(of: key).dropLast())]?.start.kind == .model
        guard [.tool, .agent].contains(step.start.kind), isOfModel || key.hasPrefix("handoff#") && !key.contains("/")
        else {
            return nil
        }
        let noted = self.notes.calls[key]?.call
        return ToolCall(
            id: "call_" + digest(self.history.record.identity(of: self.history.id), key).prefix(16),
            name: noted?.name ?? step.start.name ?? "tool",
            arguments: noted?.arguments ?? step.end?.decodedRecord?.input?.json ?? "{}")
    }

    /// The tool steps that a worker has taken between a model's step and the next one of its chat, in their order.
    ///
    /// Every SDK gives them the start of the model step's key, and a count at the end.
    private func workerTools(after position: Int) -> [RunHistory.Step] {
        func scope(_ key: String) -> Substring? { key.ranges(of: "model#").last.map { key[..<$0.lowerBound] } }
        func count(_ step: RunHistory.Step) -> Int { Int(step.start.key.split(separator: "#").last ?? "") ?? 0 }
        let own = scope(self.steps[position].start.key) ?? ""
        return self.steps[(position + 1)...].prefix { $0.start.kind != .model || scope($0.start.key) != own }.filter {
            $0.start.kind == .tool && $0.start.key.hasPrefix(own) && !$0.start.key.dropFirst(own.count).contains("/")
        }.sorted { count($0) < count($1) }
    }

    /// Without `reply`, the round only lists its calls.
    private func round(of calls: [Call], by step: RunHistory.Step, reply: ModelStep.Reply?, error: AgentError?) -> Round
    {
        // The step's text is what was streamed, and only that has passed the output guardrails.
        var asking = ChatMessage(.assistant, reply == nil ? "" : step.end?.text ?? "", toolCalls: calls.map(\.call))
        asking.reasoning = reply?.reasoning
        var round = Round(messages: [ExchangeMessage(asking, time: step.end?.at)], isCopied: step.start.copy != nil)
        for (call, key, own) in calls {
            let steps = [own].compactMap(\.self) + (self.inner[own?.start.key ?? key] ?? [])
            let seen = self.notes.calls[key]?.result
            // A worker may have begun a step that it could not report any more.
            let isUnreported =
                own == nil && seen == nil && self.notes.style == .chats && error?.has(.maxIterations) != true
            var text = seen?.content ?? (isUnreported ? Self.unknownOutcome : Self.result(of: own, with: steps))
            if let own, own.end?.error == ChildCounts.cancelError(of: own.start.name ?? "") {
                text = Self.unknownOutcome
            }
            if text == Self.unknownOutcome || own?.end?.error?.has(.outcomeUnknown) == true {
                round.uncertainCalls.insert(call.id)
            }
            if reply == nil { text = text.shortened(to: Self.listedBytesMax) { _ in " … " } }
            if steps.contains(where: { self.undone.contains($0.start.key) || $0.end?.effects == .undone }) {
                text = "[This call was undone when the run ended.] " + text
            }
            let isEffect = own != nil && steps.contains { $0.start.once == true || Self.isApproval($0) }
            let result = ChatMessage(
                .tool, text, toolCallID: call.id, toolName: call.name, files: reply == nil ? nil : seen?.files)
            round.messages.append(ExchangeMessage(result, mark: isEffect ? .effect : nil, time: own?.end?.at))
            round.hasBegun = round.hasBegun || isUnreported || own.map { $0.start.kind != .recall } == true
        }
        return round
    }

    private static func isApproval(_ step: RunHistory.Step) -> Bool {
        step.start.kind == .question && step.end?.result.map { $0.value["input"] != false } == true
    }

    /// What the journal says of a call whose result the function has not passed on.
    private static func result(of step: RunHistory.Step?, with steps: [RunHistory.Step]) -> String {
        guard let step else { return Self.notExecuted }
        guard let end = step.end, end.error != .canceled else { return Self.unknownOutcome }
        if let error = end.error { return "Error: \(error)" }
        guard !end.isAbridged else { return "[The call has completed. Its result is too large to keep.]" }
        // Another system's agent answers in the last of its steps.
        if step.start.node == nil, step.start.kind == .tool, end.result?.value["state"] != nil {
            let last = (steps.last { $0.start.kind == .remoteAgent } ?? step).end?.result?.value
            return last?["state"] == "completed" ? last?["text"]?.text ?? "" : Self.unknownOutcome
        }
        let value = end.result?.value ?? .null
        // The Python SDK records a result as JSON text, and is the only one whose tool steps have no digest.
        guard step.start.node != nil, step.start.digest == nil, let json = value.string ?? value["typed"]?.string else {
            return value.text
        }
        return (try? JSON.decode(JSONValue.self, from: json.utf8))?.text ?? json
    }
}
