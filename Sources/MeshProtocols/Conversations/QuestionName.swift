internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// Names a question to a client that keeps no state but the conversation.
struct QuestionName: Equatable, Sendable {
    private static let opening = "[question "

    /// The run that the client has started, or its successor. A descendant may be the one that asks.
    let run: String
    let question: String

    var text: String { "\(self.run)/\(self.question)" }

    /// Puts the question into a chat. The last line finds it again in the next request.
    func message(asking question: JSONValue) -> String {
        let schema = question["schema"] ?? [:]
        let isForChat = question["end_user"]?.bool == true || question["approvers"]?.array != nil
        let help =
            switch schema["type"]?.string {
            case "boolean"?: isForChat ? " Answer yes or no." : " An approver must answer this."
            case "string"? where schema["enum"] == nil: ""
            default: schema == [:] ? "" : " The answer must match \(schema.json)."
            }
        return "\(question["prompt"]?.text ?? "")\(help)\n\n\(Self.opening)\(self.text)]"
    }

    /// Splits an assistant's message that ends with a question.
    static func ending(_ message: String) -> (name: QuestionName, rest: String)? {
        guard let end = message.lastIndex(where: { !$0.isWhitespace }), message[end] == "]",
            let start = message[..<end].suffix(64).lastIndex(of: "["), message[start..<end].hasPrefix(self.opening),
            let name = QuestionName(String(message[start..<end].dropFirst(self.opening.count)))
        else { return nil }
        return (name, String(message[..<start]))
    }

    /// Nil unless a person clearly means one of the two. "Yes, but only half" approves nothing.
    static func yesOrNo(_ text: String) -> Bool? {
        let words = text.prefix(200).lowercased().split { !$0.isLetter && !$0.isNumber && $0 != "?" }
        guard let first = words.first else { return nil }
        if first == "no", words.count > 1, ["problem", "worries", "objection", "objections", "idea"].contains(words[1])
        {
            return nil
        }
        if ["n", "no", "false", "reject", "rejected", "deny", "cancel"].contains(first) { return false }
        let agreeing: [Substring] = ["y", "yes", "true", "approve", "approved", "ok", "okay", "confirm"]
        let polite: [Substring] = ["please", "thanks", "go", "ahead", "do", "it"]
        return text.count <= 200 && agreeing.contains(first) && words.allSatisfy((agreeing + polite).contains)
            ? true : nil
    }
}

extension QuestionName {
    init?(_ text: String) {
        let parts = text.split(separator: "/")
        guard parts.count == 2, parts.joined().allSatisfy(\.isHexDigit) else { return nil }
        self.init(run: String(parts[0]), question: String(parts[1]))
    }
}

extension Questions {
    /// Nil if the run is gone, or is of another agent or end user. One key may serve many people.
    func run(_ id: String, continuedBy start: RunStart) async throws -> RunHistory? {
        do {
            let run = try await self.service.run(id)
            let view = run.view
            let isOfSession = start.user == nil && start.session != nil && view.session == start.session
            return view.agent == start.agent && (view.user == start.user || isOfSession) ? run : nil
        } catch let error as MeshError where error.code == .notFound {
            return nil
        }
    }

    /// Records that a chat of this caller has had the question. Without the record, the chat only gets it once more.
    func noteShown(_ name: QuestionName) async {
        try? await self.service.notes.leave(note: true, as: self.noteName(of: name), for: .seconds(7 * 86_400))
    }

    func wasShown(_ name: QuestionName) async throws -> Bool {
        try await self.service.notes.note(self.noteName(of: name)) != nil
    }

    private func noteName(of name: QuestionName) -> String { digest("shown", self.caller.id ?? "", name.text) }

    /// Answers a question, unless it has this answer already. Returns whether it was open.
    func settle(_ question: Question, of run: RunHistory, with input: JSONValue, comment: String? = nil) async throws
        -> Bool
    {
        if let recorded = try await self.answer(to: question), recorded == input { return false }
        _ = try await self.resume(
            run.view.id, with: Answer(input, by: self.caller.name, comment: comment), to: question.id, inChat: true)
        return true
    }

    /// Nil while the question is open, and if it has closed without an answer.
    func answer(to question: Question) async throws -> JSONValue? {
        try await self.service.run(question.run).outcome(of: question.step).result?["input"]
    }
}
