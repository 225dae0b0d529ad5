/// Redacts a text that arrives in chunks. It holds back those in which a secret may begin, and keeps their boundaries
/// unless one does.
package struct RedactedStream: Sendable {
    /// So much of a secret is mostly its public prefix, and many ordinary words begin with it.
    private static let harmlessBytesMax = 3

    /// The end of the released text, as far as a secret may have begun in it.
    private var released: [UInt8] = []
    private var held: [[UInt8]] = []
    /// How many bytes at the end of the text are the beginning of a secret.
    private var suspectCount = 0

    package init() {}

    /// Whether `flush` would show something, and too little of a secret to matter.
    package var holdsHarmlessText: Bool { !self.held.isEmpty && self.suspectCount <= Self.harmlessBytesMax }

    /// The chunks that may be shown now.
    package mutating func add(_ chunk: String, using redactor: Redactor) -> [String] {
        if redactor.isEmpty, self.held.isEmpty { return [chunk] }
        self.held.append(Array(chunk.utf8))
        let text = self.released + self.held.joined()
        let start = redactor.unfinishedMatch(in: text) ?? text.count
        self.suspectCount = text.count - start
        let isInWord = start > 0 && text[start - 1].isAlphanumeric
        let isHarmless = isInWord && self.suspectCount <= Self.harmlessBytesMax
        return self.release(upTo: isHarmless ? text.count : start, using: redactor)
    }

    /// All that is held. The rest of a secret that begins in it is still replaced.
    package mutating func flush(using redactor: Redactor) -> [String] {
        self.held.isEmpty ? [] : self.release(upTo: .max, using: redactor)
    }

    private mutating func release(upTo limit: Int, using redactor: Redactor) -> [String] {
        let text = self.released + self.held.joined()
        var matches = redactor.matches(in: text).filter { $0.upperBound > self.released.count }[...]
        var (chunks, start, end, count, rest): ([String], Int, Int, Int, Int) =
            ([], self.released.count, self.released.count, 0, 0)
        for chunk in self.held {
            end = end + chunk.count
            count = count + 1
            guard end <= limit else { break }
            let inside = matches.prefix { $0.lowerBound < end }
            guard inside.last?.upperBound ?? 0 <= end else { continue }
            let ranges = inside.map { max(0, $0.lowerBound - start)..<$0.upperBound - start }
            chunks.append(String(decoding: Redactor.replacing(ranges, in: Array(text[start..<end])), as: UTF8.self))
            matches = matches.dropFirst(inside.count)
            start = end
            rest = count
        }
        self.held.removeFirst(rest)
        // One more byte tells whether the next chunk continues a word.
        let needed = min(start, text.count - self.suspectCount, matches.first?.lowerBound ?? start)
        self.released = Array(text[max(0, needed - 1)..<start])
        return chunks
    }
}
