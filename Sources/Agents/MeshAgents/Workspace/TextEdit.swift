internal import MeshAPI
internal import MeshRuns
internal import MeshWorkspaces

/// The replacement of the tool `edit`. It compares the text that `read` shows, and changes no other bytes.
struct TextEdit {
    private static let resultBytesMax = 32 << 20

    private let old: [UInt8]
    private let new: [UInt8]
    private let replacesAll: Bool

    init(_ arguments: JSONValue) throws(AgentError) {
        self.old = Array((arguments["old_string"]?.string ?? "").utf8)
        self.new = Array((arguments["new_string"]?.string ?? "").utf8)
        self.replacesAll = arguments["replace_all"] == true
        guard !self.old.isEmpty else {
            throw AgentError(.invalidArguments, "old_string is empty", hint: "use write to create or replace a file")
        }
        guard self.old != self.new else {
            throw AgentError(.invalidArguments, "old_string and new_string are the same")
        }
    }

    /// Returns the new file, and what the model is told.
    func applied(to file: TextFile) throws(AgentError) -> (bytes: [UInt8], said: String) {
        // The tool `read` shows no carriage returns, so a model that gives one means the line ends themselves.
        let isExact = (self.old + self.new).contains(0x0D)
        let bytes = file.utf8(keepingLineEnds: isExact)
        let found = bytes.ranges(of: self.old)
        let numbers = found.prefix(10).map { String(bytes[..<$0.lowerBound].count { $0 == 0x0A } + 1) }
        let places =
            (found.count == 1 ? "line " : "lines ") + numbers.joined(separator: ", ") + (found.count > 10 ? ", …" : "")
        guard !found.isEmpty else {
            throw AgentError(.invalidArguments, "old_string is not in the file", hint: self.hint(in: file.text))
        }
        guard found.count == 1 || self.replacesAll else {
            throw AgentError(
                .invalidArguments, "old_string occurs \(found.count) times, at \(places)",
                hint: "include more of the text around it, or set replace_all")
        }
        guard bytes.count + found.count * (self.new.count - self.old.count) <= Self.resultBytesMax else {
            throw AgentError(.tooLarge, "the file would have more than \(Self.resultBytesMax >> 20) MiB")
        }
        let (head, tail) = self.context
        let changed = found.map { $0.lowerBound + head..<$0.upperBound - tail }
        let new = Array(self.new.dropFirst(head).dropLast(tail))
        // In a file that is not valid, only a match beyond ASCII shows that UTF-8 belongs at this place.
        let fits = file.isValid || new.allSatisfy { $0 < 0x80 } || self.old.contains { $0 >= 0x80 }
        guard fits, let edited = file.replacing(changed, with: new, keepingLineEnds: isExact) else {
            throw AgentError(
                .invalidArguments, "the file is not UTF-8, and new_string cannot be saved in its encoding",
                hint: "use ASCII or an escape sequence, or " + FileContent.conversionHint)
        }
        return (edited, "edited at \(places)")
    }

    /// The lengths of the whole lines with which both texts begin and end. Those keep their own line ends.
    private var context: (head: Int, tail: Int) {
        let same = zip(self.old, self.new).prefix { $0 == $1 }.count
        let head = self.old[..<same].lastIndex(of: 0x0A).map { $0 + 1 } ?? 0
        let sameAtEnd = zip(self.old[head...].reversed(), self.new[head...].reversed()).prefix { $0 == $1 }.count
        return (head, self.old.suffix(sameAtEnd).firstIndex(of: 0x0A).map { self.old.count - $0 } ?? 0)
    }

    /// Shows the lines that begin like the text, apart from whitespace.
    private func hint(in text: String) -> String {
        func bare(_ line: String) -> String { line.filter { !$0.isWhitespace } }
        guard self.old.firstRange(of: Redactor.placeholder.utf8) == nil || text.contains(Redactor.placeholder) else {
            return "\(Redactor.placeholder) stands for a secret in the file; choose a text before or after it"
        }
        guard self.old.firstRange(of: "\u{FFFD}".utf8) == nil else {
            return "\u{FFFD} stands for bytes that are not UTF-8; choose a text before or after it"
        }
        let lines = text.lines
        let wanted = String(decoding: self.old, as: UTF8.self).lines.map(bare)
        guard let first = wanted.first(where: { !$0.isEmpty }),
            let start = lines.firstIndex(where: { bare($0).contains(first) })
        else { return "read the file again, and copy the text without line numbers" }
        let secrets = SecretLines(start + 1..<start + 1 + min(wanted.count, 20), of: TextBlock(text))
        let near = zip(secrets.numbers, lines[start...]).map { number, line in
            (secrets[number].map { String(decoding: $0, as: UTF8.self) } ?? line).shortenedLine(to: 300)
        }
        return "mind the whitespace; from line \(start + 1) the file has:\n" + near.joined(separator: "\n")
    }
}
