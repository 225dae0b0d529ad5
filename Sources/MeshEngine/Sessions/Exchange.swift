internal import MeshAPI
package import MeshCore
package import MeshRuns
internal import MeshStore

/// The messages that one run adds to its session's conversation.
struct Exchange: Sendable {
    /// With the run's output and its parent's copy, this fits the 1 MiB of the run's last turn.
    private static let bytesMax = 448 << 10

    var messages: [ChatMessage] = []

    /// A history that a model accepts: each tool call is followed by its result, in the order of the calls, and
    /// a canceled run still ends with an answer, because some models require alternating roles.
    func closed(isCanceled: Bool, partialText: String?) -> [ChatMessage] {
        var closed: [ChatMessage] = []
        for message in self.messages where message.role != .tool {
            closed.append(message)
            for call in message.toolCalls ?? [] {
                let canceled = ChatMessage(
                    .tool, "Error: the call was canceled.", toolCallID: call.id, toolName: call.name)
                closed.append(self.messages.first { $0.toolCallID == call.id } ?? canceled)
            }
        }
        if isCanceled, let last = closed.last, last.role != .assistant || partialText != nil {
            closed.append(ChatMessage(.assistant, partialText ?? "[canceled]"))
        }
        return closed
    }

    /// As an entry of the conversation. One that is too large loses its reasoning, then its tool calls, and then the ends
    /// of its texts.
    func encoded(isCanceled: Bool = false, partialText: String? = nil) -> [UInt8]? {
        var messages = self.closed(isCanceled: isCanceled, partialText: partialText)
        guard !messages.isEmpty else { return nil }
        var bytes = JSON.encode(messages)
        guard bytes.count > Self.bytesMax else { return bytes }
        messages = messages.withoutReasoning
        bytes = JSON.encode(messages)
        guard bytes.count > Self.bytesMax else { return bytes }
        messages = messages.filter { $0.role != .tool && $0.toolCalls == nil }
        var length = Self.bytesMax
        repeat {
            bytes = JSON.encode(
                messages.map { message in
                    guard message.content.utf8.count > length else { return message }
                    return ChatMessage(
                        message.role, String(decoding: message.content.utf8.prefix(length), as: UTF8.self) + " [cut]",
                        files: message.files)
                })
            length /= 2
        } while bytes.count > Self.bytesMax && length > 0
        return length > 0 ? bytes : nil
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
}

extension ActorClient {
    /// The messages of a range of a session's exchanges. Stops early, at `end`, once it has read `bytesMax`.
    package func conversation(
        at path: ActorPath, _ range: Range<Int>, bytesMax: Int = .max
    ) async throws -> (messages: [ChatMessage], end: Int) {
        var (messages, index, bytes) = ([ChatMessage](), range.lowerBound, 0)
        guard !range.isEmpty else { return (messages, index) }
        let (gate, first) = try await self.call(path, GateActor.Command.read(from: index), as: GateActor.Record.self)
        var page = first
        while index < min(range.upperBound, gate.conversation.count), bytes < bytesMax {
            if page.isEmpty { page = try await self.page(of: gate.conversation, at: path, from: index) }
            // The session was deleted meanwhile.
            guard !page.isEmpty else { break }
            for entry in page.prefix(range.upperBound - index) {
                messages += try JSON.decode([ChatMessage].self, from: entry)
                bytes += entry.count
                index += 1
            }
            page = []
        }
        return (messages, index)
    }
}

extension [ChatMessage] {
    func lastExchanges(_ count: Int) -> [ChatMessage] {
        Array(self[(self.indices.filter { self[$0].role == .user }.suffix(count).first ?? self.endIndex)...])
    }
}
