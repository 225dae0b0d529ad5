package import MeshAPI
package import MeshRuns

/// What a step was given, and what it has tried. No replay reads it. A stored format, like `JournalEntry`.
package struct StepRecord: Codable, Sendable {
    /// Exchanges of a session.
    package struct Conversation: Codable, Hashable, Sendable {
        package var path: String
        package var from: Int
        package var to: Int

        package init(path: String, from: Int, to: Int) {
            self.path = path
            self.from = from
            self.to = to
        }

        private enum CodingKeys: String, CodingKey { case path, from, to }
    }

    package var input: JSONValue?
    /// In place of `input` if that is a large object, and the last request to a model, as `RequestPool` has packed them.
    package var arguments: JSONValue?
    package var request: JSONValue?
    package var additions: [RequestPool.Addition]?
    /// Has the messages and files that the request only refers to.
    package var conversation: Conversation?
    package var tries: [StepActivity.Try]?

    package init(
        input: JSONValue? = nil, arguments: JSONValue? = nil, request: JSONValue? = nil,
        additions: [RequestPool.Addition]? = nil, conversation: Conversation? = nil, tries: [StepActivity.Try]? = nil
    ) {
        self.input = input
        self.arguments = arguments
        self.request = request
        self.additions = additions
        self.conversation = conversation
        self.tries = tries
    }

    private enum CodingKeys: String, CodingKey { case input, arguments, request, additions, conversation, tries }
}

extension StepEnd {
    package var decodedRecord: StepRecord? { self.record.flatMap { try? JSON.decode(from: $0.bytes) } }
}

extension RequestPool {
    package init(_ records: some Sequence<StepRecord>) {
        self.init()
        for record in records { self.load(record.additions ?? []) }
    }
}

extension ChatMessage {
    /// The texts that a request need not store if the session has them.
    package var sharedTexts: [String] {
        ([self.content] + (self.toolCalls ?? []).map(\.arguments)).filter {
            $0.utf8.count >= RequestPool.sharedBytesMin
        }
    }
}
