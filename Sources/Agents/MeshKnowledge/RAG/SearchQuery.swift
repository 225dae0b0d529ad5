package import MeshRuns

/// What one search looks for.
package struct SearchQuery: Equatable, Sendable {
    /// How much the context counts beside the text, in vectors and in words.
    static let contextWeight: Float = 0.5
    /// Small embedding models read about 500 tokens.
    package static let lengthMax = 1_000
    package static let exchangesMax = 3
    /// In a longer message, the question may be a small part.
    private static let shortLength = 300
    /// A shorter last sentence may be a greeting or a name, so those before it are searched too.
    private static let endingLength = 25

    package var text: String
    /// What `text` may refer to, the nearest first. Each counts a little less than the one before.
    package var context: [String] = []

    /// The searches for a user's message, the most promising first.
    ///
    /// A follow-up question needs the conversation, and a new topic must not be drowned by it, so both are searched.
    package static func all(for message: String, after conversation: [ChatMessage]) -> [SearchQuery] {
        let start = message.clipped(to: self.lengthMax)
        let earlier = self.context(of: conversation)
        var queries = [SearchQuery(text: start, context: earlier), SearchQuery(text: start)]
        if message.utf8.count > self.shortLength {
            let sentences = self.sentences(of: message)
            var rest = sentences[...]
            var ending = ""
            while ending.utf8.count < self.endingLength, let last = rest.popLast() {
                ending = ending.isEmpty ? last : last + " " + ending
            }
            let question = sentences.last { $0.last.map("?？؟".contains) == true }
            let parts = [question, ending].compactMap { $0.map { String($0.suffix(self.lengthMax)) } }
            // A question in the middle may belong to the text that the user has pasted.
            let ordered = sentences.suffix(3).contains { $0 == question } ? parts : parts.reversed()
            queries =
                ordered.prefix(1).map { SearchQuery(text: $0, context: [start] + earlier) }
                + (ordered + [start]).map { SearchQuery(text: $0) }
        }
        return queries.reduce(into: []) { if !$0.contains($1), !$1.text.allSatisfy(\.isWhitespace) { $0.append($1) } }
    }

    /// One vector of length 1, from that of the text followed by those of the context.
    static func combined(_ vectors: [[Float]]) -> [Float] {
        guard vectors.count > 1 else { return vectors[0] }
        let shares = (1..<vectors.count).map { 1 / Float($0 + 1) }
        var sum = vectors[0]
        for (vector, share) in zip(vectors.dropFirst(), shares) {
            let weight = self.contextWeight * share / shares.reduce(0, +)
            for index in sum.indices { sum[index] += weight * vector[index] }
        }
        let length = sum.reduce(0) { $0 + $1 * $1 }.squareRoot()
        return sum.map { $0 / length }
    }

    /// One text for each of the last exchanges: its question, and the start of its answer.
    private static func context(of conversation: [ChatMessage]) -> [String] {
        var exchanges: [String] = []
        for message in conversation where !message.content.allSatisfy(\.isWhitespace) {
            let text = message.content.clipped(to: self.shortLength)
            if message.role == .user {
                let isLong = message.content.utf8.count > 2 * self.shortLength
                exchanges.append(
                    isLong ? text + "\n" + message.content.suffix(self.shortLength) : message.content)
            } else if message.role == .assistant, message.toolCalls == nil, !exchanges.isEmpty {
                exchanges[exchanges.count - 1] += "\n" + text
            }
        }
        return exchanges.suffix(self.exchangesMax).reversed().map { $0.clipped(to: self.lengthMax) }
    }

    /// Those of a message's last part.
    private static func sentences(of message: String) -> [String] {
        var sentences = [""]
        var previous = Character(" ")
        for character in message.suffix(4 * self.lengthMax) {
            let hasEnded = "。？！".contains(previous) || ".?!؟".contains(previous) && character.isWhitespace
            if hasEnded || character.isNewline { sentences.append("") }
            if !character.isWhitespace || sentences.last != "" { sentences[sentences.count - 1].append(character) }
            previous = character
        }
        return sentences.filter { !$0.isEmpty }
    }
}

extension [[Passage]] {
    /// Takes the best of each search in turn.
    func interleaved(limit: Int) -> [Passage] {
        var merged: [Passage] = []
        for rank in 0..<(self.map(\.count).max() ?? 0) {
            for passage in self.compactMap({ $0.dropFirst(rank).first })
            where !merged.contains(where: { ($0.source, $0.chunk) == (passage.source, passage.chunk) }) {
                merged.append(passage)
            }
        }
        return [Passage](merged.prefix(limit))
    }
}
