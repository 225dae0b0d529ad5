internal import MeshAPI
internal import MeshJournal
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
        /// The positions of the calls that have no result of their tool, so that another run may word them differently.
        var unsettled: Set<Int> = []
    }

    /// The size limit for a result in a list of calls.
    private static let listedBytesMax = 1_000

    private let history: RunHistory
    private let notes: SessionRun.Notes

    init(_ history: RunHistory, _ notes: SessionRun.Notes) {
        self.history = history
        self.notes = notes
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
        if style == .chats, let index = ending.indices.last {
            ending[index].chat.reasoning = self.reasoning(behind: ending[index].chat.content)
        }
        guard let last = ending.last ?? rounds.last?.messages.last ?? opening.last else { return nil }
        // Some models require alternating roles, so a run that has no answer still ends with a message of the assistant.
        if !isAnswered, last.chat.role != .assistant || partialText != nil {
            let text = end.status == .canceled ? partialText ?? "[canceled]" : "[failed: \(end.error?.code ?? "error")]"
            ending.append(ExchangeMessage(ChatMessage(.assistant, text), time: time))
        }
        return (opening, rounds, ending)
    }

    /// That of a worker's last chat, if the function has returned the model's answer unchanged.
    private func reasoning(behind output: String) -> Reasoning? {
        guard let step = self.history.orderedSteps.last(where: { self.keeps($0, as: .chats) }), let reply = step.reply,
            reply.calls == nil, reply.text ?? step.end?.text == output
        else { return nil }
        return reply.reasoning
    }

    /// Gives each call that a function has remembered a result.
    private static func closed(_ messages: [ExchangeMessage]) -> [ExchangeMessage] {
        messages.filter { $0.chat.role != .tool }.flatMap { message in
            [message]
                + (message.chat.toolCalls ?? []).map { call in
                    messages.first { $0.chat.toolCallID == call.id }
                        ?? ExchangeMessage(
                            ChatMessage(.tool, CallEntry.unknownOutcome, toolCallID: call.id, toolName: call.name))
                }
        }
    }

    private func rounds(as style: ExchangeStyle, error: AgentError?) -> [Round] {
        var rounds = [Round]()
        var steered = Set<String>()
        func addSteering(_ step: RunHistory.Step?) {
            guard let step, let message = Steering.message(of: step), steered.insert(step.start.key).inserted else {
                return
            }
            rounds.append(Round(messages: [message], isCopied: step.start.copy != nil))
        }
        let steps = self.history.orderedSteps
        let called = Dictionary(grouping: CallRecord(self.history).rounds, by: \.answer.start.key)
        for step in steps where self.keeps(step, as: style) {
            for run in step.reply?.steered ?? [] { addSteering(self.history.steps[StepKey.steeringPrefix + run]) }
            for round in called[step.start.key] ?? [] where round.reply != nil || style == .calls {
                rounds.append(self.round(of: round, isListed: style == .calls, error: error))
            }
        }
        // The model has not answered these any more.
        steps.forEach(addSteering)
        return rounds
    }

    private func keeps(_ step: RunHistory.Step, as style: ExchangeStyle) -> Bool {
        switch style {
        case .remembered: false
        case .rounds: !step.start.key.contains("/")
        case .calls: true
        case .chats: self.notes.chatKeys.contains(step.start.key) || step.reply?.usesHistory == true
        }
    }

    /// A round that `isListed` has neither the model's text nor files, and only the start of each result.
    private func round(of calls: CallRecord.Round, isListed: Bool, error: AgentError?) -> Round {
        let answer = calls.answer
        let requests = calls.calls.map { call -> ToolCall in
            guard let noted = self.notes.calls[call.id]?.call else { return call.request }
            return calls.reply == nil
                ? ToolCall(id: call.request.id, name: noted.name, arguments: noted.arguments) : noted
        }
        // The step's text is what was streamed, and only that has passed the output guardrails.
        var asking = ChatMessage(.assistant, isListed ? "" : answer.end?.text ?? "", toolCalls: requests)
        if !isListed { asking.reasoning = calls.reply?.reasoning }
        // A delegation is known by its own step.
        let first = calls.reply == nil ? calls.calls.first?.main ?? answer : answer
        var round = Round(messages: [ExchangeMessage(asking, time: first.end?.at)], isCopied: first.start.copy != nil)
        for (index, (call, request)) in zip(calls.calls, requests).enumerated() {
            let seen = self.notes.calls[call.id]?.result
            // A worker's chat does not execute the calls of the last reply that it allows.
            let isPastLimit = call.steps.isEmpty && error?.has(.maxIterations) == true
            var text = call.addingAccounts(to: seen?.content ?? (isPastLimit ? CallEntry.notExecuted : call.result))
            if [.unknown, .rejected].contains(call.outcome), !isPastLimit { round.unsettled.insert(index) }
            if isListed { text = text.shortened(to: Self.listedBytesMax) { _ in " … " } }
            if call.state == .undone { text = "[This call was undone when the run ended.] " + text }
            let files = seen == nil ? call.files : seen?.files
            let result = ChatMessage(
                .tool, text, toolCallID: request.id, toolName: request.name, files: isListed ? nil : files)
            round.messages.append(
                ExchangeMessage(result, mark: call.isEffect ? .effect : nil, time: call.main?.end?.at))
            let hasBegun = call.main.map { $0.start.kind != .recall } ?? (call.outcome == .unknown && !isPastLimit)
            round.hasBegun = round.hasBegun || hasBegun
        }
        return round
    }
}
