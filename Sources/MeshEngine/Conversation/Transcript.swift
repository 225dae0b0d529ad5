internal import MeshAPI
package import MeshRuns

/// A model's conversation with its latest cut. All of its functions are pure; `ContextManager` has the effects.
package struct Transcript: Sendable {
    /// How a request shows the conversation.
    struct View {
        /// The largest weight that the model takes, if that is known.
        var room: Int?
        var mayRecall: Bool

        /// Between an eighth and a quarter of the room. A power of two stays the same while the estimate moves.
        var resultBytesMax: Int {
            self.room.map { 1 << (Int.bitWidth - 1 - max(256, $0 / 4).leadingZeroBitCount) } ?? .max
        }
    }

    package static let recalledEnd = "</recalled_context>"

    package var system: [ChatMessage] = []
    /// The instructions of a workspace's AGENTS.md, which have a user's authority.
    package var guidance = ""
    /// Those of all skills that the model can load, by their names.
    var skills: [String: String] = [:]
    /// Memory and knowledge. They follow the history, so that the start of the request stays the same between turns.
    package var recalled = ""
    /// The summary that the system prompt has already.
    package var placedSummary = ""
    /// Those of the run's input, until the next message takes them.
    package var files: [ChatFile] = []
    var earlier: [ExchangeMessage] = []
    var own: [ExchangeMessage] = []
    /// The exchanges of the session that the model may see or recall. Those that a caller has supplied follow them.
    var session = 0..<0
    /// The position of `own`.
    var position = 0
    var cut: Cut?
    /// The key of the latest model step that has executed with it, as opposed to being replayed.
    var executedStep: String?
    /// The weight of the last request that the model has refused.
    var refusedWeight: Int?
    /// It has the session's exchanges and no others, so later turns can use its cuts.
    var isSessions = false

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
        self.earlier.removeAll { $0.place.exchange <= last }
        self.session = min(last + 1, self.session.upperBound)..<self.session.upperBound
        // The summary and the index would show what lies before the window.
        guard let cut = self.cut, cut.end.exchange > last else {
            self.cut = nil
            return
        }
        self.cut = Cut(floor: last + 1, end: cut.end, talkStart: cut.talkStart)
    }

    package mutating func append(_ messages: [ChatMessage]) {
        for message in messages { self.append(ExchangeMessage(message)) }
    }

    mutating func append(_ message: ExchangeMessage) {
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

    var nextPlace: Place { Place(exchange: self.position, message: self.own.count) }

    /// No cut removes what the user has said in this run.
    func isPinned(_ message: ExchangeMessage) -> Bool {
        message.place.exchange == self.position && message.isTalk && message.chat.role != .assistant
    }

    func shows(_ message: ExchangeMessage) -> Bool {
        guard let cut = self.cut, message.place < cut.end else { return true }
        return message.place.exchange == self.position
            ? self.isPinned(message) : message.isTalk && message.place.exchange >= cut.talkStart
    }

    /// The messages that the cut has left, with the results that are too large shortened.
    func shown(in view: View) -> (messages: [ExchangeMessage], isWhole: Bool) {
        var messages = (self.earlier + self.own).filter(self.shows)
        var isWhole = self.cut == nil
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
                    view.mayRecall ? "; \(RecallTool.name) reads on with the id \(id) and the offset \(offset)" : ""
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
    func request(_ template: ChatRequest, in view: View) -> ChatRequest {
        let (shown, isWhole) = self.shown(in: view)
        let messages = shown.withUniqueIDs
        let note = self.cut?.message(withSummary: self.summary != self.placedSummary, offersRecall: view.mayRecall)
        let own = messages.firstIndex { $0.place.exchange == self.position } ?? messages.endIndex
        var request = template
        request.messages = self.opening + [note].compactMap(\.self) + messages[..<own].map(\.chat)
        request.messages += self.recalledMessages + messages[own...].map(\.chat)
        if view.mayRecall, !isWhole { request.tools.append(RecallTool.description) }
        return request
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
