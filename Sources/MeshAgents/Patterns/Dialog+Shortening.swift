internal import MeshRuns

// How a conversation is made to fit a model's context. The system prompt and the run's input always stay.
extension Pattern.Dialog {
    private static let marker = "\n[… shortened to fit the model's context …]\n"
    /// Of each result, so that the model still sees what it has asked for.
    private static let keptBytesMin = 256
    /// An image costs about a thousand tokens.
    private static let fileWeight = 4_000

    /// Adds a user's message that holds a tool's result, and may be shortened like one.
    func adding(report: String) -> Self {
        var dialog = self.adding(report)
        dialog.reports.insert(self.messages.count - self.earlier)
        return dialog
    }

    /// Halves the larger of the session's exchanges and this run's tool results, and says which. Nil if neither can
    /// be shortened. It depends only on the messages, so a replay repeats it.
    mutating func shorten() -> String? {
        let starts = (0...self.earlier).filter { self.messages[$0].role == .user }
        let history = self.messages[(starts.first ?? self.earlier)..<self.earlier].map(Self.weight).reduce(0, +)
        let results = self.messages.indices[self.earlier...].filter { index in
            (self.messages[index].role == .tool || self.reports.contains(index - self.earlier))
                && Self.weight(of: self.messages[index]) > Self.keptBytesMin + Self.marker.utf8.count
        }
        let total = results.map { Self.weight(of: self.messages[$0]) }.reduce(0, +)
        if starts.count > 1, history >= total {
            let dropped = starts[0]..<starts[starts.count / 2]
            self.messages.removeSubrange(dropped)
            self.earlier -= dropped.count
            return "the conversation exceeds the model's context, so its older half is left out"
        }
        guard total > 0 else { return nil }
        var excess = total / 2
        for index in results where excess > 0 {
            let before = Self.weight(of: self.messages[index])
            Self.shorten(&self.messages[index], by: excess)
            excess -= before - Self.weight(of: self.messages[index])
        }
        return "the conversation exceeds the model's context, so the results of tools are shortened, the oldest first"
    }

    /// Keeps the start and the end of the text, and drops the files only when the text is short already.
    private static func shorten(_ result: inout ChatMessage, by excess: Int) {
        let bytes = Array(result.content.utf8)
        let kept = max(Self.keptBytesMin, bytes.count - excess - Self.marker.utf8.count)
        if kept + Self.marker.utf8.count < bytes.count {
            var (head, tail) = (kept * 3 / 4, bytes.count - kept / 4)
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
