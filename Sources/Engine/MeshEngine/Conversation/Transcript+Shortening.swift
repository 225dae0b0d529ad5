internal import MeshAPI
internal import MeshRuns

extension [ChatMessage] {
    /// With the run's output and its parent's copy, this fits the 1 MiB of the run's last turn.
    private static let entryBytesMax = 448 << 10

    /// An entry of a conversation that members of 0.3.0 can read. One that is too large loses its reasoning, then its
    /// tool calls, and then the ends of its texts.
    var thirdFormatEntry: [UInt8]? {
        var bytes = JSON.encode(self)
        guard bytes.count > Self.entryBytesMax else { return bytes }
        var messages = self.withoutReasoning
        bytes = JSON.encode(messages)
        guard bytes.count > Self.entryBytesMax else { return bytes }
        messages = messages.filter { $0.role != .tool && $0.toolCalls == nil }
        var length = Self.entryBytesMax
        repeat {
            bytes = JSON.encode(
                messages.map { message in
                    guard message.content.utf8.count > length else { return message }
                    return ChatMessage(
                        message.role, String(decoding: message.content.utf8.prefix(length), as: UTF8.self) + " [cut]",
                        files: message.files)
                })
            length /= 2
        } while bytes.count > Self.entryBytesMax && length > 0
        return length > 0 ? bytes : nil
    }
}

// A run that 0.3.0 has left open continues with the request that it had, so its shortenings are repeated.
extension Transcript {
    private static let marker = "\n[… shortened to fit the model's context …]\n"
    private static let keptBytesMin = 256
    private static let fileWeight = 4_000

    /// Halves the larger of the earlier exchanges and this run's tool results.
    mutating func repeatShortening() {
        // A cut of what is left would not stand for the whole session.
        self.isSessions = false
        let starts = self.earlier.indices.filter { self.earlier[$0].chat.role == .user } + [self.earlier.count]
        let history = self.earlier[starts[0]...].reduce(0) { $0 + Self.weight(of: $1.chat) }
        let results = self.own.indices.filter {
            self.own[$0].isResult && Self.weight(of: self.own[$0].chat) > Self.keptBytesMin + Self.marker.utf8.count
        }
        let total = results.reduce(0) { $0 + Self.weight(of: self.own[$1].chat) }
        if starts.count > 1, history >= total {
            return self.earlier.removeSubrange(starts[0]..<starts[starts.count / 2])
        }
        var excess = total / 2
        for index in results where excess > 0 {
            let before = Self.weight(of: self.own[index].chat)
            Self.shorten(&self.own[index].chat, by: excess)
            excess -= before - Self.weight(of: self.own[index].chat)
        }
    }

    /// Keeps the start and the end of the text, and drops the files only when the text is short already.
    private static func shorten(_ result: inout ChatMessage, by excess: Int) {
        let bytes = Array(result.content.utf8)
        let kept = max(Self.keptBytesMin, bytes.count - excess - Self.marker.utf8.count)
        if kept + Self.marker.utf8.count < bytes.count {
            var head = kept * 3 / 4
            var tail = bytes.count - kept / 4
            while UTF8.isContinuation(bytes[head]) { head -= 1 }
            while UTF8.isContinuation(bytes[tail]) { tail += 1 }
            result.content =
                String(decoding: bytes[..<head], as: UTF8.self) + Self.marker
                + String(decoding: bytes[tail...], as: UTF8.self)
        }
        guard kept == Self.keptBytesMin, let files = result.files.take() else { return }
        result.content += "\n[\(files.count) file(s) left out to fit the model's context]"
    }

    private static func weight(of message: ChatMessage) -> Int {
        message.content.utf8.count + (message.files ?? []).count * Self.fileWeight
            + (message.toolCalls ?? []).reduce(0) { $0 + $1.arguments.utf8.count }
    }
}
