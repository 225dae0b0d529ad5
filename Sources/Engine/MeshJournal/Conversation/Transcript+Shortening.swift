internal import MeshAPI
internal import MeshRuns

// A recorded model step may count `shortenings` instead of having cuts. Its replay repeats them, so that the run
// continues with the request that it had.
extension Transcript {
    private static let marker = "\n[… shortened to fit the model's context …]\n"
    private static let keptBytesMin = 256
    private static let fileWeight = 4_000

    /// Halves the larger of the earlier exchanges and this run's tool results.
    package mutating func repeatShortening() {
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
