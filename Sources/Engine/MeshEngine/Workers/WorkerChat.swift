internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// One `ctx.chat` of a worker between two of its frames. It lasts for one execution, since a replay sends every frame again.
struct WorkerChat: Sendable {
    /// A model's step, and the messages that the worker has sent after it.
    struct Round: Sendable {
        var key: String
        var reply: ModelStep.Reply
        var following: [JSONValue] = []
        /// The files of the results that the node's tools have given, by the ids of their calls.
        var files: [String: [ChatFile]] = [:]
        /// Likewise, what the children of the worker's tools have done before they failed.
        var accounts: [String: [String]] = [:]

        /// One of the following messages, with what the node adds to a result.
        func message(_ json: JSONValue) throws -> ChatMessage {
            var message = try WorkerChat.message(json)
            message.files = message.toolCallID.flatMap { self.files[$0] }
            for account in message.toolCallID.flatMap({ self.accounts[$0] }) ?? [] {
                message.content += "\n[\(account)]"
            }
            return message
        }
    }

    /// The chats that may go on, by the keys of their latest frames.
    struct Table: Sendable {
        /// A chat that has got an answer is corrected at once or never, so the oldest of those are forgotten.
        private static let answeredMax = 1_024

        private var chats: [String: WorkerChat] = [:]
        private var answered: [String] = []
        /// The latest listing of each agent whose tools a chat uses.
        var lent: [String: LentTools] = [:]
        /// Loads the files that the node's tools have returned, also in earlier runs. Nil until a chat uses such tools.
        var fileSource: (any SharedTools)?
        /// Those files until a frame brings their result, by the id, the name and the arguments of the call.
        private var files: [[String]: [ChatFile]] = [:]

        mutating func keep(_ files: [ChatFile], of call: ToolCall) {
            self.files[[call.id, call.name, call.embeddable.arguments]] = files
        }

        /// Removes the chat that the frame continues, and adds the frame's messages. Otherwise it begins a chat.
        mutating func take(continuedBy frame: WorkerFrame.Chat) throws(AgentError) -> WorkerChat {
            guard let key = frame.after else { return WorkerChat(frame) }
            guard var chat = self.chats.removeValue(forKey: key), let last = chat.rounds.indices.last else {
                throw AgentError(.invalidArgument, "'after' names no chat of this execution that can go on")
            }
            chat.rounds[last].following = frame.messages
            let asking =
                self.files.isEmpty ? nil : chat.rounds[last].following.first.flatMap { try? WorkerChat.message($0) }
            for call in asking?.toolCalls ?? [] {
                chat.rounds[last].files[call.id] = self.files.removeValue(forKey: [call.id, call.name, call.arguments])
            }
            return chat
        }

        mutating func keep(_ chat: WorkerChat, after reply: ModelStep.Reply, at key: String) {
            var chat = chat
            chat.rounds.append(Round(key: key, reply: reply))
            self.chats[key] = chat
            guard reply.calls == nil else { return }
            self.answered.append(key)
            if self.answered.count > Self.answeredMax { self.chats[self.answered.removeFirst()] = nil }
        }
    }

    /// The messages of its first frame.
    let first: [JSONValue]
    /// Nil until one of its steps executes.
    var transcript: Transcript?
    /// Those that the transcript lacks.
    var rounds: [Round] = []
    private let history: Int?

    private init(_ frame: WorkerFrame.Chat) {
        self.first = frame.messages
        self.history = frame.history
    }

    var usesHistory: Bool { self.history ?? 0 > 0 }

    /// Adds the accounts that belong to the results in the latest frame.
    mutating func add(_ accounts: [CallID: [String: String]]) {
        guard !accounts.isEmpty, let last = self.rounds.indices.last,
            let asking = self.rounds[last].following.first.flatMap({ try? Self.message($0) })
        else { return }
        for (index, call) in (asking.toolCalls ?? []).enumerated() {
            let notes = accounts[CallID(step: self.rounds[last].key, index: index)]
            self.rounds[last].accounts[call.id] = notes?.sorted { $0.key < $1.key }.map(\.value)
        }
    }

    /// The results in the latest frame, with their calls and the keys of those.
    var latestResults: [(key: String, call: ToolCall, result: ChatMessage)] {
        guard let round = self.rounds.last else { return [] }
        let messages = round.following.compactMap { try? round.message($0) }
        return (messages.first?.toolCalls ?? []).enumerated().compactMap { index, call in
            messages.first { $0.toolCallID == call.id }.map { ("\(round.key)/\(index)", call, $0) }
        }
    }

    static func message(_ json: JSONValue) throws -> ChatMessage {
        var message: ChatMessage
        do { message = try JSON.decode(from: JSON.encode(json)) } catch {
            throw AgentError(.invalidArgument, "a message to the model is invalid: \(describe(decodingError: error))")
        }
        // A worker must not refer to the blobs of other runs.
        message.files = nil
        message.toolCalls = message.toolCalls?.map(\.embeddable)
        return message
    }
}
