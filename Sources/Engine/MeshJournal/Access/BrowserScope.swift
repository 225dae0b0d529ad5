internal import MeshAPI
internal import MeshCore
package import MeshRuns
internal import MeshStore

/// What a browser's token is for.
package enum BrowserScope: Sendable {
    /// One session of one agent, as one end user. Tokens hold it, so it is a stored format.
    package struct Chat: Codable, Equatable, Sendable {
        package var agent: String
        package var session: String
        package var user: String?

        private enum CodingKeys: String, CodingKey { case agent, session, user }

        package init(agent: String, session: String, user: String?) {
            self.agent = agent
            self.session = session
            self.user = user
        }
    }

    case chat(Chat)
    /// The actors of `Caller.paths`. The claims are a JSON object, or empty.
    case actors(user: String, claims: String)

    /// What a browser gets in place of an error's message.
    static let failure = "the agent could not finish this"
    /// What a browser gets in place of a text that may quote such a message.
    static let withheld = "[not shown]"

    package var chat: Chat? { if case .chat(let chat) = self { chat } else { nil } }

    package var user: String? {
        switch self {
        case .chat(let chat): chat.user
        case .actors(let user, _): user
        }
    }

    /// The runs below a turn are the agent's own business.
    package func covers(_ record: RunRecord, for caller: Caller) -> Bool {
        guard record.parent == nil else { return false }
        switch self {
        case .chat(let chat):
            return record.owner == caller.id && record.agent == chat.agent && record.session == chat.session
                && record.tags?.user ?? chat.user == chat.user
        case .actors(let user, _):
            guard let actor = record.actor.flatMap({ try? ActorPath($0) }) else { return false }
            return caller.paths?.contains(actor) == true && record.tags?.user?.utf8.elementsEqual(user.utf8) == true
        }
    }
}

extension RunEvent {
    /// Whether a browser may get this event. From the runs below its own, it gets only the text that they stream.
    package func isForBrowser(following run: String) -> Bool {
        // A retry quotes the provider's error, and an attempt names its node.
        if self.kind == .progress, self.body.step == nil || self.body.data["retry"] != nil { return false }
        return self.body.run == run || self.kind == .chunk || self.kind == .reset
    }
}

extension ChatMessage {
    /// Without a tool's error, which may have an approver's comment. Summaries and the node's `recall` quote such errors.
    package func forBrowser(hasOwnRecall: Bool) -> ChatMessage {
        var message = self
        if self.role == .system || self.role == .tool && self.toolName == ToolDescription.recall.name && !hasOwnRecall {
            message.content = BrowserScope.withheld
        } else if self.role == .tool, let end = self.endOfErrorPrefix {
            message.content = String(decoding: self.content.utf8[..<end], as: UTF8.self) + BrowserScope.failure
        }
        return message
    }

    /// The node may have put a note in brackets before the error, as for a call that was undone.
    private var endOfErrorPrefix: String.Index? {
        let bytes = self.content.utf8
        let note = bytes.first == UInt8(ascii: "[") ? bytes.firstRange(of: "] ".utf8) : nil
        let start = note?.upperBound ?? bytes.startIndex
        let prefix = "Error: ".utf8
        return bytes[start...].starts(with: prefix) ? bytes.index(start, offsetBy: prefix.count) : nil
    }
}

extension JournalEntry {
    /// Without what is written for operators and approvers.
    func forBrowser(in history: RunHistory) -> JournalEntry {
        switch self {
        case .asked(var question) where question.isForEndUser != true:
            question.prompt = "An approver must answer."
            question.schema = [:]
            question.approvers = nil
            return .asked(question)
        case .began(var start) where start.key.hasSuffix(StepKey.classifierSuffix):
            // A classifier streams what it finds, also in an approver's comment.
            start.childCall?.isHidden = true
            return .began(start)
        case .ended(var end):
            end.error = end.error.map(Self.shown)
            end.warnings = nil
            end.network = nil
            if let question = history.question(at: end.key), question.isForEndUser != true { end.result = nil }
            return .ended(end)
        case .wrote(let key, let write): return .wrote(step: key, write: write.concealed)
        case .finished(var end):
            end.error = end.error.map(Self.shown)
            return .finished(end)
        default: return self
        }
    }

    /// Most messages name hosts, files or code. Those that stay tell the person what to change.
    private static func shown(_ error: AgentError) -> AgentError {
        guard error != .canceled else { return error }
        let isForPerson = error.has(.guardrailBlocked) || error.code.contains("budget")
        return AgentError(error.code, isForPerson ? error.message : BrowserScope.failure)
    }
}
