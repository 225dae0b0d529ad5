internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// Follows a request message by message, to tell which of Claude's thinking is still valid in it.
///
/// A thinking block is valid only after the system prompt, the tools and the messages that it was written for. Earlier
/// thinking may be removed from the start of the conversation, but not from between other blocks.
struct BoundReasoning {
    private var digest: UInt64 = 0
    /// The index of the last message that has signed thinking.
    private var previous: Int?
    private var count = 0

    /// The binding of a reply to this request.
    static func binding(after messages: [ChatMessage], tools: [ToolDescription]) -> Reasoning.Binding {
        var prefix = Self(messages, tools)
        for message in messages { prefix.add(message) }
        return prefix.binding
    }

    /// Returns the index of the newest message with signed thinking, if that thinking is among what was removed.
    ///
    /// Thinking that was stored without a binding stays.
    static func removeStale(from messages: inout [ChatMessage], tools: [ToolDescription]) -> Int? {
        guard let last = messages.lastIndex(where: { $0.reasoning?.binding != nil }) else { return nil }
        var prefix = Self(messages, tools)
        for index in 0...last {
            if let binding = messages[index].reasoning?.binding, !prefix.admits(binding) {
                messages[index].reasoning?.removeThinking()
            }
            prefix.add(messages[index])
        }
        return prefix.previous == last ? nil : last
    }

    /// System messages precede all others in Anthropic's format.
    private init(_ messages: [ChatMessage], _ tools: [ToolDescription]) {
        for tool in tools { self.add(tool.functionJSON.canonical.utf8) }
        for message in messages where message.role == .system { self.add(message.content.utf8) }
    }

    private var binding: Reasoning.Binding {
        Reasoning.Binding(prefix: String(self.digest, radix: 16), follows: self.previous)
    }

    private func admits(_ binding: Reasoning.Binding) -> Bool {
        binding.prefix == self.binding.prefix && (self.previous == nil || self.previous == binding.follows)
    }

    private mutating func add(_ message: ChatMessage) {
        for text in [message.role.rawValue, message.content, message.toolCallID ?? ""] { self.add(text.utf8) }
        for call in message.toolCalls ?? [] {
            for text in [call.id, call.name, call.argumentObject?.canonical ?? "{}"] { self.add(text.utf8) }
        }
        for file in message.files ?? [] {
            if file.kind == .pdf { self.add(file.name.utf8) }
            self.add(file.bytes ?? [])
        }
        if message.reasoning?.isSigned == true { self.previous = self.count }
        self.count += 1
    }

    private mutating func add(_ bytes: some Sequence<UInt8>) {
        self.digest = sipHash24(bytes, key: (self.digest, 0))
    }
}

extension Reasoning {
    /// In Anthropic's form, or in that of a gateway which passes Claude's blocks on. Redacted thinking has only `data`.
    var isSigned: Bool { self.parts.contains { $0["signature"] != nil || $0["data"] != nil } }

    /// The text and the calls keep their places, since later thinking is bound to them.
    fileprivate mutating func removeThinking() {
        self.parts.removeAll { $0["place"] == nil && $0["type"] != "compaction" }
    }
}
