package import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import Synchronization

/// How the steps of an agent's runs become exchanges.
package enum ExchangeStyle: Sendable {
    /// The function says what it adds, as flows do. A run that fails adds nothing.
    case remembered
    /// The rounds of the top-level loop.
    case rounds
    /// A list of all tool calls.
    case calls
    /// The rounds of a worker's chats that use the history.
    case chats
}

/// A run as a part of its session: what it reads of the conversation, and what it notes for its own exchange.
package struct SessionRun: Sendable {
    /// What an attempt knows beyond the journal. `ExchangeBuilder` can do without all of it.
    struct Notes: Sendable {
        var style = ExchangeStyle.remembered
        var checksInput = false
        var hasWorkspace = false
        /// The instructions of the skills that the model can load, by their names.
        var skills: [String: String] = [:]
        /// The run's question, its answer, and a summary of the strategy `summary`.
        var remembered: [ChatMessage] = []
        /// The caller keeps the conversation, so a run that completes adds just what it has remembered.
        var isCallers = false
        /// The calls that the function has made, and their results as the model has got them.
        var calls: [CallID: (call: ToolCall, result: ChatMessage?)] = [:]
        /// The keys of the model steps of a worker's chats that use the history.
        var chatKeys: Set<String> = []
        /// The runs whose steering messages a transcript has got.
        var steered: Set<String> = []
        /// The latest cut as far as it concerns earlier exchanges, and the ids of this run's calls that it covers.
        var cut: (cut: Cut, calls: [String])?
        var repairs: [Repair] = []
        /// The conversation of the run's case after the agent's input rules.
        var filteredHistory: [ChatMessage]?
    }

    /// Which exchanges of its session a model sees.
    package enum Window: Sendable {
        /// The last so many.
        case exact(Int)
        /// At least the last so many. Half as many more gather before the oldest go, so that caches stay valid.
        case blocks(Int)
        /// Those since the last summary, which has left the last `kept`.
        case summarized(kept: Int, above: Int)
    }

    /// Rewrites messages that have not passed the input guardrails. It gets the start of the keys for its steps.
    package typealias Filter = (inout [ChatMessage], _ key: String) async throws -> Void

    /// How many exchanges beyond its window a run searches for the last cut.
    static let cutSearchMax = 256

    let attempt: Attempt

    init(_ attempt: Attempt) { self.attempt = attempt }

    package init(of run: RunContext) throws(AgentError) {
        guard let attempt = run.host.node as? Attempt else { throw AgentError(.unsupported, "a model needs a node") }
        self.attempt = attempt
    }

    var path: ActorPath? { self.attempt.session == nil ? nil : self.attempt.record.open?.gates.all.first?.actor }

    var cacheKey: String? { self.path.map { String(digest("cache", $0.description).prefix(32)) } }

    var notes: Notes { self.attempt.sessionNotes.withLock { $0 } }

    func note(_ change: (inout Notes) -> Void) { self.attempt.sessionNotes.withLock { change(&$0) } }

    /// Notes a tool call before it begins, and again with its result. The step with this key serves the call.
    package func note(_ call: ToolCall, result: ChatMessage? = nil, at key: String) {
        let id = CallID(key: key)
        self.attempt.note(CallLink(id), at: key)
        // Only a session needs the result.
        self.note { $0.calls[id] = (call, self.attempt.session == nil ? nil : result) }
    }

    /// No cut removes these instructions once the model has loaded them.
    package func note(skills: [String: String]) { self.note { $0.skills.merge(skills) { $1 } } }

    /// Whether the journal has this very question under the key. A worker chooses its keys, and could have asked another.
    package func hasAsked(_ prompt: String, of approvers: Approvers?, at key: String) async throws -> Bool {
        guard self.attempt.interceptor == nil else { return true }
        if self.attempt.history.question(at: key) == nil { try await self.attempt.refreshOrAbandon() }
        guard let question = self.attempt.history.question(at: key) else { return false }
        return question.prompt == Secrets.redactor.redact(prompt) && question.approvers == approvers?.names
            && (question.excludesOwner == true) == (approvers?.excludesOwner == true)
            && question.isForEndUser == approvers?.endUser
    }

    package func warn(_ message: String) async { await self.attempt.warn(message) }

    package func leaveConversationToCaller() { self.note { $0.isCallers = true } }

    package var calledTools: Set<String> { Set(self.notes.calls.values.map(\.call.name)) }

    // MARK: Reading

    func conversation() async throws -> Conversation? {
        guard let path = self.path else { return nil }
        return try await Conversation(at: path, using: self.attempt.actors)
    }

    /// The session before this run, from its last cut.
    package func transcript(_ window: Window, filter: Filter? = nil) async throws -> Transcript {
        var transcript = Transcript()
        if let given = try await self.attempt.caseConversation() {
            if case .exact(let count) = window {
                transcript.supply(given.lastExchanges(count))
            } else {
                transcript.supply(given)
            }
            return transcript
        }
        guard let path = self.path, let end = self.attempt.record.open?.gates.history else { return transcript }
        // Not a step: these entries cannot change while the run holds the session. A canceled run still replays them.
        var (read, entries) = try await Task { try await self.read(window, before: end) }.value
        for (index, entry) in entries.enumerated()
        where entry.exchange.messages.contains(where: { $0.mark == .unchecked }) {
            entries[index].exchange = try await self.check(entry, with: filter)
        }
        read.earlier = entries.flatMap(\.exchange.messages).filter { $0.chat.role != .system }
        read.omit(entries.flatMap { $0.exchange.omitted ?? [] })
        self.attempt.observer.note(
            read.history,
            of: StepRecord.Conversation(path: path.description, from: entries.first?.position ?? end, to: end))
        if case .blocks(let count) = window, var cut = read.cut(keeping: count, above: count + count / 2) {
            cut.list(Transcript.lines(for: read.covered(by: cut), effects: []), bytesMax: Transcript.indexBytesMax / 2)
            self.apply(cut, to: &read)
        }
        return read
    }

    /// A transcript without messages, and the exchanges from its cut on.
    private func read(_ window: Window, before end: Int) async throws -> (Transcript, [Conversation.Entry]) {
        var transcript = Transcript()
        transcript.session = 0..<end
        transcript.position = end
        transcript.isSessions = true
        guard end > 0, let conversation = try await self.conversation() else { return (transcript, []) }
        var likely = 0
        var keptBySummary = Int?.none
        switch window {
        case .exact(let count):
            likely = count
            transcript.session = conversation.start(ofLast: count, before: end)..<end
        case .blocks(let count): likely = count + count / 2 + 1
        case .summarized(let kept, let limit):
            likely = limit + 1
            keptBySummary = kept
        }
        let floor = transcript.session.lowerBound
        func isUsable(_ cut: Cut) -> Bool { cut.floor == floor }
        func cut(of entry: Conversation.Entry) -> Cut? {
            if let cut = entry.exchange.cut { return isUsable(cut) ? cut : nil }
            // In a plain list of messages, a system message summarizes all but the last exchanges before it.
            guard let kept = keptBySummary,
                let summary = entry.exchange.messages.last(where: { $0.chat.role == .system })
            else { return nil }
            let start = conversation.start(ofLast: kept, before: entry.position)
            return Cut(
                floor: 0, end: Place(exchange: start, message: 0), talkStart: start, summary: summary.chat.content)
        }
        var start = conversation.start(ofLast: likely, before: end)
        var entries = try await conversation.entries(in: start..<end).entries
        transcript.cut = entries.reversed().lazy.compactMap(cut).first
        let first = max(
            floor, transcript.cut?.talkStart ?? conversation.start(ofLast: Self.cutSearchMax, before: start))
        if first < start {
            entries = try await conversation.entries(in: first..<start).entries + entries
            transcript.cut = entries.reversed().lazy.compactMap(cut).first
        }
        start = transcript.cut?.talkStart ?? 0
        entries.removeAll { $0.position < start }
        for (index, entry) in entries.enumerated() {
            let needsWork = entry.position >= transcript.cut?.end.exchange ?? 0
            let isUnchecked = entry.exchange.messages.contains { $0.mark == .unchecked }
            entries[index].exchange = try await conversation.load(entry, withWork: needsWork || isUnchecked)
        }
        if transcript.cut == nil, first > 0 {
            let cut = try await self.cut(before: first, floor: floor, of: conversation, window: entries)
            transcript.cut = cut
            self.note { $0.cut = $0.cut ?? (cut, []) }
        }
        return (transcript, entries)
    }

    /// Filters the unchecked messages of an exchange, and stores it again so that readers of the session get them.
    private func check(_ entry: Conversation.Entry, with filter: Filter?) async throws -> Exchange {
        var exchange = entry.exchange
        let indices = exchange.messages.indices.filter { exchange.messages[$0].mark == .unchecked }
        var messages = indices.map { exchange.messages[$0].chat }
        do { try await filter?(&messages, "guardrail/exchange-\(entry.position)") } catch let error as AgentError
            where error.has(.guardrailFailed)
        {
            // The next run tries again. Failing this one would block the session for as long as the classifier fails.
            for index in indices { exchange.messages[index].chat = ChatMessage(.user, "[not checked yet]") }
            return exchange
        }
        for (index, message) in zip(indices, messages) {
            (exchange.messages[index].chat, exchange.messages[index].mark) = (message, nil)
        }
        guard let path = self.path, !self.attempt.isDryRun else { return exchange }
        let (bytes, body) = try await exchange.stored(using: self.attempt.actors)
        var change = EntryChange(body: body)
        change.releases = exchange.body.map { [$0.id] }
        change.opening = exchange.opening
        // A replay will find the exchange checked, and will not take the filter's steps again.
        await self.attempt.commits.flush()
        let command = GateActor.Command.replace(run: self.attempt.id, position: entry.position, change)
        _ = try await self.attempt.actors.call(path, command, entries: [bytes], as: Ignored.self)
        return exchange
    }

    /// The questions and answers of the last exchanges, without tool calls.
    package func talk(ofLast count: Int) async throws -> [ChatMessage] {
        if let given = try await self.attempt.caseConversation() { return given.lastExchanges(count) }
        guard let end = self.attempt.record.open?.gates.history, end > 0,
            let conversation = try await self.conversation()
        else { return [] }
        var messages: [ChatMessage] = []
        for entry in try await conversation.entries(in: conversation.start(ofLast: count, before: end)..<end).entries {
            let exchange = try await conversation.load(entry, withWork: false)
            messages += exchange.messages.filter { $0.isTalk && $0.mark == nil }.map(\.chat)
        }
        return messages
    }

    /// The messages of the last exchanges, as a function gets them: without cuts and notes, and of a worker's
    /// exchange only the input and the output.
    func messages(ofLast count: Int) async throws -> [ChatMessage] {
        guard let end = self.attempt.record.open?.gates.history, end > 0, count > 0,
            let conversation = try await self.conversation()
        else { return [] }
        var messages: [ChatMessage] = []
        for entry in try await conversation.entries(in: conversation.start(ofLast: count, before: end)..<end).entries {
            let withWork = entry.exchange.isWorkers != true
            let shown = try await conversation.load(entry, withWork: withWork).messages.filter {
                $0.mark != .note && $0.mark != .unchecked && (withWork || $0.isTalk && $0.run == nil)
            }.map(\.chat)
            messages += withWork ? shown : shown.withoutReasoning
        }
        return messages
    }
}

extension Exchange {
    private static let openingLength = 80

    /// The default title of a session that begins with it.
    package var opening: String? {
        guard let first = self.messages.first(where: { $0.chat.role == .user && $0.mark != .note }), first.mark == nil
        else { return nil }
        let words = first.chat.content.prefix(4 * Self.openingLength).split(whereSeparator: \.isWhitespace)
        return words.isEmpty ? nil : words.joined(separator: " ").clipped(to: Self.openingLength)
    }
}
