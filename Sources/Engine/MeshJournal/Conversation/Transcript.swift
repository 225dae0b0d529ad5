internal import MeshAPI
package import MeshRuns

/// A model's conversation with its latest cut. All of its functions are pure; `ContextManager` has the effects.
package struct Transcript: Sendable {
    /// How a request shows the conversation.
    package struct View {
        /// The largest weight that the model takes, if that is known.
        package var room: Int?
        package var mayRecall: Bool

        package init(room: Int? = nil, mayRecall: Bool) {
            self.room = room
            self.mayRecall = mayRecall
        }

        /// Between an eighth and a quarter of the room. A power of two stays the same while the estimate moves.
        package var resultBytesMax: Int {
            self.room.map { 1 << (Int.bitWidth - 1 - max(256, $0 / 4).leadingZeroBitCount) } ?? .max
        }
    }

    package static let recalledEnd = "</recalled_context>"

    package var system: [ChatMessage] = []
    /// The instructions of a workspace's AGENTS.md, which have a user's authority.
    package var guidance = ""
    /// Those of all skills that the model can load, by their names.
    package var skills: [String: String] = [:]
    /// Memory and knowledge. They follow the history, so that the start of the request stays the same between turns.
    package var recalled = ""
    /// The summary that the system prompt has already.
    package var placedSummary = ""
    /// Those of the run's input, until the next message takes them.
    package var files: [ChatFile] = []
    package var earlier: [ExchangeMessage] = []
    package var own: [ExchangeMessage] = []
    /// The exchanges of the session that the model may see or recall. Those that a caller has supplied follow them.
    package var session = 0..<0
    /// The position of `own`.
    package var position = 0
    package var cut: Cut?
    /// The cut was made in the current model step, so no provider has taken it yet.
    package var isCutNew = false
    /// What repairs leave out of each message.
    var omitted: [Place: [Omission]] = [:]
    /// The key of the latest model step that has executed with it, as opposed to being replayed.
    package var executedStep: String?
    /// The weight of the last request that the model has refused.
    package var refusedWeight: Int?
    /// It has the session's exchanges and no others, so later turns can use its cuts.
    package var isSessions = false

    package init() {}

    package var summary: String { self.cut?.summary ?? "" }

    /// The messages before this run that the model sees.
    package var history: [ChatMessage] { self.earlier.filter(self.shows).map(\.chat) }

    /// Adds earlier messages that a caller keeps itself. Call it before `append`.
    package mutating func supply(_ messages: [ChatMessage]) {
        guard !messages.isEmpty else { return }
        var index = 0
        for message in messages {
            if message.role == .user, index > 0 {
                self.position += 1
                index = 0
            }
            self.earlier.append(ExchangeMessage(message))
            self.earlier[self.earlier.count - 1].place = Place(exchange: self.position, message: index)
            index += 1
        }
        self.position += 1
        self.isSessions = false
    }

    /// Keeps the last whole exchanges that fit, at an estimated four bytes for each token.
    package mutating func limitHistory(toTokens tokens: Int) {
        var bytes = 0
        let excess = self.earlier.filter(self.shows).reversed().first { message in
            let calls = (message.chat.toolCalls ?? []).reduce(0) { $0 + $1.arguments.utf8.count }
            bytes += message.chat.content.utf8.count + calls
            return bytes > AgentLimits.bytesPerToken * tokens
        }
        guard let last = excess?.place.exchange else { return }
        // Of what lies before the window, the model is told only the effects.
        let dropped = self.earlier.filter { $0.place.exchange <= last && self.shows($0) }
        let unlisted = dropped.filter { $0.place >= self.cut?.end ?? $0.place }
        let effects = (self.cut?.index ?? []).filter { $0.isEffect == true } + self.effectLines(for: unlisted)
        self.earlier.removeAll { $0.place.exchange <= last }
        self.session = min(last + 1, self.session.upperBound)..<self.session.upperBound
        let start = Place(exchange: last + 1, message: 0)
        var cut = Cut(
            floor: last + 1, end: max(start, self.cut?.end ?? start), talkStart: max(last + 1, self.cut?.talkStart ?? 0)
        )
        cut.list(effects, bytesMax: Self.indexBytesMax)
        self.cut = cut
    }

    package mutating func append(_ messages: [ChatMessage]) {
        for message in messages { self.append(ExchangeMessage(message)) }
    }

    package mutating func append(_ message: ExchangeMessage) {
        var message = message
        message.place = self.nextPlace
        self.own.append(message)
    }

    package func adding(_ text: String, as role: ChatMessage.Role = .user) -> Transcript {
        var transcript = self
        transcript.append([ChatMessage(role, text, files: self.files)])
        transcript.files = []
        return transcript
    }

    /// Adds a user's message that holds a tool's result, and may be left out like one.
    package func adding(report: String) -> Transcript {
        var transcript = self
        transcript.append(ExchangeMessage(ChatMessage(.user, report), mark: .report))
        return transcript
    }

    /// The calls of a model's step, with ids that the conversation does not have yet.
    package func withUniqueIDs(_ calls: [ToolCall], step: String, run: String) -> [ToolCall] {
        let taken = (self.earlier + self.own).compactMap(\.chat.toolCallID) + (self.cut?.index.compactMap(\.id) ?? [])
        var used = Set(taken + [""])
        return calls.enumerated().map { index, call in
            if used.insert(call.id).inserted { return call }
            return ToolCall(
                id: "call_" + digest(run, step, String(index)).prefix(16), name: call.name, arguments: call.arguments)
        }
    }

    package var nextPlace: Place { Place(exchange: self.position, message: self.own.count) }

    /// No cut removes what the user has said in this run.
    func isPinned(_ message: ExchangeMessage) -> Bool {
        message.place.exchange == self.position && message.isTalk && message.chat.role != .assistant
    }

    func shows(_ message: ExchangeMessage) -> Bool {
        guard let cut = self.cut, message.place < cut.end else { return true }
        return message.place.exchange == self.position
            ? self.isPinned(message) : message.isTalk && message.place.exchange >= cut.talkStart
    }

    /// The messages that the cut has left, as they were written.
    package var shownMessages: [ExchangeMessage] { (self.earlier + self.own).filter(self.shows) }

    /// The messages that the cut has left, without what was refused, and with the results that are too large shortened.
    package func shown(in view: View) -> (messages: [ExchangeMessage], isWhole: Bool) {
        var messages = self.shownMessages.map(self.repaired)
        let isRepaired = messages.contains { message in
            self.omitted[message.place]?.contains { $0.part == .content || $0.part == .details } == true
        }
        var isWhole = self.cut?.coversNothing != false && !isRepaired
        var limit: Int?
        for (index, message) in messages.enumerated() {
            guard message.isResult else {
                limit = message.place == self.cut?.end ? self.cut?.resultBytesMax : nil
                continue
            }
            var chat = message.chat
            if chat.toolName == ToolCall.skillTool, self.skills.values.contains(chat.content) { continue }
            chat.content = chat.content.shortened(to: min(limit ?? .max, view.resultBytesMax)) { offset in
                let id = message.chat.toolCallID ?? message.place.id
                let hint =
                    view.mayRecall
                    ? "; \(ToolDescription.recall.name) reads on with the id \(id) and the offset \(offset)" : ""
                return "\n[… shortened to fit the model's context\(hint) …]\n"
            }
            if limit != nil, let files = chat.files.take() {
                chat.content += "\n[\(files.count) file(s) left out to fit the model's context]"
            }
            if chat.content.utf8.count != message.chat.content.utf8.count { isWhole = false }
            messages[index].chat = chat
        }
        return (messages, isWhole)
    }

    /// Gives the request its messages, and the tool `recall` if something is left out.
    package func request(_ template: ChatRequest, in view: View) -> ChatRequest {
        let (shown, isWhole) = self.shown(in: view)
        var request = template
        request.messages = self.layout(of: shown, in: view).map(\.chat)
        if view.mayRecall, !isWhole { request.tools.append(ToolDescription.recall) }
        return request
    }

    /// The messages of a request. Those that are part of the conversation have their place.
    package func layout(in view: View) -> [(chat: ChatMessage, place: Place?)] {
        self.layout(of: self.shown(in: view).messages, in: view)
    }

    private func layout(of shown: [ExchangeMessage], in view: View) -> [(chat: ChatMessage, place: Place?)] {
        let notices = self.notices(for: self.shownMessages)
        var messages = shown.withUniqueIDs.map { message -> (chat: ChatMessage, place: Place?) in
            var chat = message.chat
            if let notice = notices[message.place] { chat.content += notice }
            return (chat, message.place)
        }
        let own = shown.firstIndex { $0.place.exchange == self.position } ?? shown.endIndex
        messages.insert(contentsOf: self.recalledMessages.map { ($0, nil) }, at: own)
        let note = self.cut?.message(
            withSummary: self.summary != self.placedSummary,
            offersRecall: view.mayRecall && self.cut?.coversNothing == false)
        return (self.opening + [note].compactMap(\.self)).map { ($0, nil) } + messages
    }

    /// The system prompt, the guidance, and the skills that were loaded in rounds which the cut covers.
    var opening: [ChatMessage] {
        let loaded = (self.cut?.index ?? []).compactMap { $0.skill.flatMap { self.skills[$0] } }
        let texts = [self.guidance] + loaded.map { "[You have loaded this skill.]\n" + $0 }
        return self.system + texts.filter { !$0.isEmpty }.map { ChatMessage(.user, $0) }
    }

    var recalledMessages: [ChatMessage] {
        self.recalled.isEmpty
            ? [] : [ChatMessage(.user, "\(ChatMessage.recalledMark)\n\(self.recalled)\n\(Self.recalledEnd)")]
    }
}
