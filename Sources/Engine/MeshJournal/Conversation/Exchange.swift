internal import MeshAPI
package import MeshRuns
package import MeshStore
package import MeshWorkspaces

/// What one run has added to its session: an entry of the conversation. A stored format, like `JournalEntry`.
package struct Exchange: Codable, Sendable {
    /// The session's files before its run, and as that run has left them. They are kept as long as the run.
    package struct Files: Codable, Sendable {
        package var before: Snapshot
        package var after: Snapshot
        /// Only of a retry: the session's files with its changes, since `after` lacks those of the turns in between.
        package var merged: Snapshot?

        package init(before: Snapshot, after: Snapshot, merged: Snapshot? = nil) {
            self.before = before
            self.after = after
            self.merged = merged
        }

        private enum CodingKeys: String, CodingKey { case before, after, merged }
    }

    /// The size limit for the questions and answers that a large exchange also keeps in its entry.
    package static let outlineBytesMax = 16 << 10

    /// The id of its run. Nil in an entry that is a plain list of messages, and in the note of a rewind.
    package var run: String?
    package var messages: [ExchangeMessage]
    /// The latest cut of that run.
    package var cut: Cut?
    /// What that run's repairs leave out of this exchange and of earlier ones.
    package var omitted: [Omission]?
    /// Its tool calls are steps of a worker, which not every reader of the session may see.
    package var isWorkers: Bool?
    /// Holds the messages of a large exchange. Until it is loaded, `messages` has only questions and answers, or nothing.
    package var body: Blob?
    /// Nil unless its run has changed them.
    package var files: Files?

    package init(run: String?, messages: [ExchangeMessage]) { (self.run, self.messages) = (run, messages) }

    private enum CodingKeys: String, CodingKey { case run, messages, cut, omitted, isWorkers, body, files }

    /// Reads an entry, which is an exchange or a plain list of chat messages. One that was emptied is an empty list.
    package init(entry: [UInt8], at position: Int) throws {
        if entry.first == UInt8(ascii: "[") {
            let messages = try JSON.decode([ChatMessage].self, from: entry)
            self.init(run: nil, messages: messages.map { ExchangeMessage($0) }.numbered(in: position))
        } else {
            self = try JSON.decode(Exchange.self, from: entry)
            for index in self.messages.indices { self.messages[index].place.exchange = position }
        }
    }

    /// The ids of the blobs that the session owns for this exchange. Its body must have been loaded.
    package var blobs: [String] {
        let files = self.messages.flatMap { $0.chat.files ?? [] }.compactMap { $0.location?.blob }
        return Set(files + [self.body?.id].compactMap(\.self)).sorted()
    }
}

/// A message with its place in a conversation. A stored format, like `JournalEntry`.
package struct ExchangeMessage: Codable, Sendable {
    package enum Mark: String, Codable, Sendable {
        /// The node has written this user's message for the model, and readers of the session do not get it.
        case note
        /// A user's message that holds a tool's result.
        case report
        /// A user's message that has not passed the input guardrails.
        case unchecked
        /// The result of a call that was approved, or is marked `once`.
        case effect
    }

    package var place = Place(exchange: 0, message: 0)
    package var chat: ChatMessage
    package var mark: Mark?
    /// The message's own run, if the message has steered the exchange's run.
    package var run: String?
    /// In milliseconds since 1970.
    package var time: UInt64?

    package init(_ chat: ChatMessage, mark: Mark? = nil, run: String? = nil, time: UInt64? = nil) {
        self.chat = chat
        self.mark = mark
        self.run = run
        self.time = time
    }

    private enum CodingKeys: String, CodingKey { case place, chat, mark, run, time }

    /// A question or an answer, as opposed to the work with tools between them.
    package var isTalk: Bool { self.chat.role != .tool && self.chat.toolCalls == nil && self.mark != .report }

    /// The lines for a list of effects, if it is the note of a rewind or of a turn that could not be stored.
    package var notedEffects: [String] {
        guard self.mark == .note else { return [] }
        let listed = self.chat.content.split(separator: "\n").filter { $0.hasPrefix("- ") }
        let isOfLostTurn = listed.isEmpty && self.chat.content.contains("may have taken effect")
        return isOfLostTurn ? ["- " + self.chat.content] : listed.map(String.init)
    }

    /// A tool's result belongs to the message before it.
    package var isResult: Bool { self.chat.role == .tool || self.mark == .report }
}

/// Where a message stands in a conversation. Positions are never reused. A stored format, like `JournalEntry`.
package struct Place: Codable, Hashable, Comparable, Sendable {
    /// The position of its exchange.
    package var exchange: Int
    package var message: Int

    package init(exchange: Int, message: Int) { (self.exchange, self.message) = (exchange, message) }

    private enum CodingKeys: String, CodingKey { case exchange, message }

    package init?(id: String) {
        let parts = id.split(separator: ".", omittingEmptySubsequences: false).map { Int($0) }
        guard parts.count == 2, let exchange = parts[0], let message = parts[1], min(exchange, message) >= 0 else {
            return nil
        }
        self.init(exchange: exchange, message: message)
    }

    package var id: String { "\(self.exchange).\(self.message)" }

    package static func < (left: Place, right: Place) -> Bool {
        (left.exchange, left.message) < (right.exchange, right.message)
    }
}

extension [ExchangeMessage] {
    package func numbered(in position: Int) -> [ExchangeMessage] {
        self.enumerated().map { index, message in
            var message = message
            message.place = Place(exchange: position, message: index)
            return message
        }
    }

    /// Each round is one message and the results that follow it.
    package var rounds: [[ExchangeMessage]] {
        self.reduce(into: []) { rounds, message in
            if !message.isResult || rounds.isEmpty { rounds.append([]) }
            rounds[rounds.count - 1].append(message)
        }
    }

    /// Each tool call with the message that has its result.
    package var calls: [(call: ToolCall, result: ExchangeMessage)] {
        self.rounds.flatMap { round in
            (round[0].chat.toolCalls ?? []).compactMap { call in
                round.first { $0.chat.toolCallID == call.id }.map { (call, $0) }
            }
        }
    }

    /// Providers repeat or omit the ids of tool calls, and refuse a conversation in which they do.
    package var withUniqueIDs: [ExchangeMessage] {
        var messages = self
        var used = Set([""])
        var open: [(old: String, new: String)] = []
        for (index, message) in self.enumerated() {
            if let call = open.firstIndex(where: { $0.old == message.chat.toolCallID }) {
                messages[index].chat.toolCallID = open.remove(at: call).new
            }
            guard let calls = message.chat.toolCalls else { continue }
            open = calls.enumerated().map { number, call in
                let other = "call_\(message.place.exchange)_\(message.place.message)_\(number)"
                return (call.id, used.insert(call.id).inserted ? call.id : other)
            }
            messages[index].chat.toolCalls = zip(calls, open).map {
                ToolCall(id: $1.new, name: $0.name, arguments: $0.arguments)
            }
        }
        return messages
    }
}

extension [ChatMessage] {
    package var withoutReasoning: [ChatMessage] {
        self.map { message in
            var message = message
            message.reasoning = nil
            return message
        }
    }

    package func lastExchanges(_ count: Int) -> [ChatMessage] {
        Array(self[(self.indices.filter { self[$0].role == .user }.suffix(count).first ?? self.endIndex)...])
    }
}

/// What a session needs to know about an entry that it gets. It waits in mailboxes, so it is a stored format.
package struct EntryChange: Codable, Sendable {
    /// The blob with the entry's messages, which the session claims.
    package var body: Blob?
    /// The position of the entry that gives way to it, and the ids of the blobs that go with that.
    package var replaces: Int?
    package var releases: [String]?
    /// The start of its first question.
    package var opening: String?

    package init(body: Blob?) { self.body = body }

    private enum CodingKeys: String, CodingKey { case body, replaces, releases, opening }
}
