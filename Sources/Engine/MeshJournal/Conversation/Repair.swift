internal import MeshAPI
internal import MeshRuns

/// A part of a conversation that requests leave out because a provider has refused it. A stored format, like `JournalEntry`.
package struct Omission: Codable, Hashable, Sendable {
    package enum Part: String, Codable, Sendable {
        /// What the message says, with its files or the arguments of its calls.
        case content
        /// All of an effect's result but its start and its end.
        case details
        case file
        case reasoning
        /// The summary, the results in the index, and the skills of the latest cut.
        case cut
        /// Recalled memory and knowledge.
        case recalled
    }

    /// Every note that stands for a result begins with it.
    static let resultNote = "[This result is left out, because the model's provider has refused a request with it."
    private static let textNote = "[This text is left out, because the model's provider has refused a request with it.]"
    private static let identifierBytesMax = 64

    package var part: Part
    package var place: Place
    /// The id of the message's call. A run's own messages get other places in its exchange, and are found by this.
    package var call: String?
    /// The index among the message's files.
    var file: Int?
    /// The message is the result of an effect, or has the call of one.
    var isEffect: Bool?

    package init(part: Part, place: Place, call: String? = nil, file: Int? = nil, isEffect: Bool? = nil) {
        self.part = part
        self.place = place
        self.call = call
        self.file = file
        self.isEffect = isEffect
    }

    private enum CodingKeys: String, CodingKey { case part, place, call, file, isEffect }

    /// The message with a note in place of each of these parts.
    static func applying(_ omissions: [Omission], to original: ExchangeMessage) -> ExchangeMessage {
        var message = original
        let parts = Set(omissions.map(\.part))
        if parts.contains(.reasoning) { message.chat.reasoning = nil }
        if parts.contains(.content) {
            message.chat = Self.note(for: original, isEffect: omissions.contains { $0.isEffect == true })
            return message
        }
        if parts.contains(.details) { message.chat.content = message.chat.content.abridgedEffect }
        let refused = Set(omissions.compactMap(\.file))
        guard !refused.isEmpty, let files = original.chat.files else { return message }
        let kept = files.indices.filter { !refused.contains($0) }.map { files[$0] }
        message.chat.files = kept.isEmpty ? nil : kept
        // The note has no name, since guardrails redact only the names of files that a request has.
        for index in files.indices where refused.contains(index) {
            message.chat.content +=
                "\n[File \(index + 1) of \(files.count) is left out, because the model's provider has refused it.]"
        }
        return message
    }

    private static func note(for message: ExchangeMessage, isEffect: Bool) -> ChatMessage {
        var chat = ChatMessage(
            message.chat.role, Self.textNote, toolCallID: message.chat.toolCallID, toolName: message.chat.toolName)
        chat.toolCalls = message.chat.toolCalls?.map {
            ToolCall(id: $0.id, name: $0.name, arguments: isEffect ? Self.identifiers(in: $0.arguments) : "{}")
        }
        if message.isResult {
            let failure = message.chat.content.hasPrefix("Error: ") ? " It was an error." : ""
            let effect = isEffect ? " The call was made and may have taken effect, so do not repeat it." : ""
            chat.content = Self.resultNote + failure + effect + "]"
        } else if message.mark == .note {
            chat.content = message.chat.content.split(separator: "\n").map {
                Cut.Line(text: String($0)).withoutResult.text
            }.joined(separator: "\n")
        }
        return chat
    }

    /// The arguments that say which order or amount a call was about, without any prose.
    private static func identifiers(in arguments: String) -> String {
        let members = (try? JSON.decode(JSONValue.self, from: arguments.utf8))?.object?.dictionary ?? [:]
        let kept = members.filter { _, value in
            guard let text = value.string else { return value.array == nil && value.object == nil }
            return text.utf8.count <= Self.identifierBytesMax && text.contains(where: \.isNumber)
                && !text.contains(where: \.isWhitespace)
        }
        return JSONValue.object(kept).json
    }
}

/// What was left out of the request that a model has answered. A stored format, like `JournalEntry`.
package struct Repair: Codable, Sendable {
    package var omissions: [Omission]
    /// The places before this exchange are the session's. Later ones mean something only in the step's own transcript.
    package var sessionEnd: Int

    package init(omissions: [Omission], sessionEnd: Int) {
        self.omissions = omissions
        self.sessionEnd = sessionEnd
    }

    private enum CodingKeys: String, CodingKey { case omissions, sessionEnd }

    /// The omissions that later runs of the session can use, given the messages of this run's exchange.
    package func omissions(beside messages: [ExchangeMessage]) -> [Omission] {
        self.omissions.filter { $0.part != .cut && $0.part != .recalled }.compactMap { omission in
            guard omission.place.exchange >= self.sessionEnd else { return omission }
            guard let message = self.message(of: omission, in: messages) else { return nil }
            var moved = omission
            moved.place = message.place
            return moved
        }
    }

    /// One of the run's own messages is found by its call, or as the message that has opened the run.
    private func message(of omission: Omission, in messages: [ExchangeMessage]) -> ExchangeMessage? {
        if let call = omission.call { return messages.first { $0.callReference == call } }
        guard omission.part == .file, omission.place == Place(exchange: self.sessionEnd, message: 0) else { return nil }
        return messages.first { $0.chat.role == .user }
    }
}

extension ExchangeMessage {
    /// Tells a call from its result, which have the same id.
    package var callReference: String? {
        self.chat.toolCallID.map { "result:" + $0 } ?? self.chat.toolCalls?.first.map { "call:" + $0.id }
    }
}

extension Transcript {
    package mutating func omit(_ omissions: [Omission]) {
        for omission in omissions {
            switch omission.part {
            case .recalled: self.recalled = ""
            case .cut: self.stripCut()
            case .content, .details, .file, .reasoning:
                guard self.omitted[omission.place]?.contains(omission) != true else { continue }
                self.omitted[omission.place, default: []].append(omission)
            }
        }
    }

    /// The message as requests have it.
    func repaired(_ message: ExchangeMessage) -> ExchangeMessage {
        self.omitted[message.place].map { Omission.applying($0, to: message) } ?? message
    }

    private mutating func stripCut() {
        if !self.placedSummary.isEmpty {
            for index in self.system.indices { self.system[index].content.replace(self.placedSummary, with: "") }
        }
        guard var cut = self.cut else { return }
        cut.summary = ""
        cut.index = cut.index.map { $0.skill == nil ? $0.withoutResult : $0.unloaded }
        self.cut = cut
    }
}
