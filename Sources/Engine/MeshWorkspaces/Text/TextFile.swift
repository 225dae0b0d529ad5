/// A text file in memory. It shows its text in UTF-8 with line feeds, and saves changes in its own encoding and line ends.
package struct TextFile {
    /// What most lines of a file have, and new lines get.
    private struct Style {
        var end: ArraySlice<UInt8> = [0x0A]
        var encoding = LineEncoding.utf8

        init(of lines: SavedLines) {
            var ends: [ArraySlice<UInt8>: Int] = [:]
            var balance = 0
            for line in lines {
                if !line.end.isEmpty { ends[line.end, default: 0] += 1 }
                if let encoding = line.encoding { balance += encoding == .utf8 ? 1 : -1 }
            }
            for end: ArraySlice<UInt8> in [[0x0D, 0x0A], [0x0D]] where ends[end] ?? 0 > ends[self.end] ?? 0 {
                self.end = end
            }
            if balance < 0 { self.encoding = .windows1252 }
        }
    }

    private let format: TextFormat
    private let body: [UInt8]

    /// Unless the bytes are the whole file, their last character may be cut, and is left out.
    package init(_ bytes: [UInt8], in format: TextFormat, isWhole: Bool = true) {
        var rest = Array(bytes.dropFirst(format.mark.count))
        var body = format.takeBody(from: &rest, isAtEnd: isWhole)
        if !isWhole, let last = body.suffix(4).lastIndex(where: { !UTF8.isContinuation($0) }) {
            body.removeSubrange(last...)
        }
        self.format = format
        self.body = body
    }

    /// Nil for binary data.
    package init?(_ bytes: [UInt8]) {
        guard let format = TextFormat(ofFileStartingWith: bytes) else { return nil }
        self.init(bytes, in: format)
    }

    package var text: String { String(decoding: self.utf8(keepingLineEnds: false), as: UTF8.self) }

    /// Some of its lines are not UTF-8, and are read as Windows-1252.
    package var isGuessed: Bool { String(validating: self.body, as: UTF8.self) == nil }

    /// The file as it would be saved. It differs from the original if that has broken UTF-16 or UTF-32.
    package var bytes: [UInt8] { self.saved(self.body) }

    package func utf8(keepingLineEnds: Bool) -> [UInt8] {
        self.format.decode(body: self.body, keepingLineEnds: keepingLineEnds).text
    }

    /// The file with `new` in place of each range of `utf8(keepingLineEnds:)`. All other bytes stay as they are.
    ///
    /// The ranges are in order, and do not overlap. Nil if the file's encoding cannot hold the new text.
    package func replacing(_ ranges: [Range<Int>], with new: [UInt8], keepingLineEnds: Bool) -> [UInt8]? {
        let style = Style(of: self.format.lines(of: self.body))
        let old = self.utf8(keepingLineEnds: keepingLineEnds)
        let parts = new.split(separator: 0x0A, omittingEmptySubsequences: false)
        var cursor = Cursor(self.format.lines(of: self.body), keepingLineEnds: keepingLineEnds)
        var body: [UInt8] = []
        var wanted: [UInt8] = []
        var copied = (body: 0, text: 0)
        for range in ranges {
            body += self.body[copied.body..<cursor.advance(to: range.lowerBound)]
            // The new text is saved like the line in which it begins.
            let end = cursor.line.flatMap { $0.end.isEmpty ? nil : $0.end } ?? style.end
            let lines = Array(parts.joined(separator: keepingLineEnds ? [0x0A] : end))
            guard let encoded = (cursor.line?.encoding ?? style.encoding).encode(lines[...]) else { return nil }
            body += encoded
            wanted += old[copied.text..<range.lowerBound]
            wanted += new
            copied = (cursor.advance(to: range.upperBound), range.upperBound)
        }
        body += self.body[copied.body...]
        wanted += old[copied.text...]
        // A replacement can join lines that have different encodings.
        guard self.format.decode(body: body, keepingLineEnds: keepingLineEnds).text == wanted else { return nil }
        return self.saved(body)
    }

    /// The file with another text. A line that it already has keeps its bytes. `change` says what could not be kept.
    ///
    /// A text with carriage returns has chosen its own line ends.
    package func rewritten(as text: String) -> (bytes: [UInt8], change: String?) {
        let style = Style(of: self.format.lines(of: self.body))
        let hasMark = !self.format.mark.isEmpty && text.unicodeScalars.first == "\u{FEFF}"
        let given = Array(text.utf8.dropFirst(hasMark ? 3 : 0))
        let lines = TextFormat.plain.lines(of: given)
        let hasOwnEnds = lines.contains { $0.end.count == 2 }
        let isEncodable = style.encoding.encode(given[...]) != nil
        var earlier = self.lines(like: lines)
        var body: [UInt8] = []
        for line in lines {
            let same = earlier[line.bytes]?.popFirst()
            body += isEncodable ? same?.bytes ?? style.encoding.encode(line.bytes) ?? line.bytes : line.bytes
            let end = same.flatMap { $0.end.isEmpty ? nil : $0.end } ?? style.end
            body += hasOwnEnds || line.end.isEmpty ? line.end : end
        }
        var changes: [String] = []
        if !isEncodable { changes.append("it is now UTF-8, since Windows-1252 lacks some of its characters") }
        if hasOwnEnds, self.format.lines(of: self.body).contains(where: { $0.end.count == 1 }) {
            changes.append("it now has the CRLF line ends that were given")
        }
        return (self.saved(body), changes.isEmpty ? nil : changes.joined(separator: "; "))
    }

    /// The file's lines that have the text of one of `others`, by that text.
    private func lines(like others: SavedLines) -> [ArraySlice<UInt8>: ArraySlice<SavedLines.Line>] {
        var counts: [ArraySlice<UInt8>: Int] = [:]
        for line in others { counts[line.bytes, default: 0] += 1 }
        var found: [ArraySlice<UInt8>: ArraySlice<SavedLines.Line>] = [:]
        for line in self.format.lines(of: self.body) {
            let text = line.text
            if found[text]?.count ?? 0 < counts[text] ?? 0 { found[text, default: []].append(line) }
        }
        return found
    }

    private func saved(_ body: [UInt8]) -> [UInt8] { self.format.mark + self.format.encode(body: body) }
}

/// Finds the places in a file's body that belong to ascending offsets in its text.
private struct Cursor {
    /// The line of the latest offset. Nil if the file is empty.
    private(set) var line: SavedLines.Line?

    private var lines: SavedLines
    private let keepsLineEnds: Bool
    private var offset = 0
    private var index = 0

    init(_ lines: SavedLines, keepingLineEnds: Bool) {
        self.lines = lines
        self.keepsLineEnds = keepingLineEnds
    }

    /// Returns the index in the body.
    mutating func advance(to target: Int) -> Int {
        while true {
            if self.index == self.line?.end.endIndex ?? 0 {
                guard let next = self.lines.next() else { return self.index }
                self.line = next
            }
            guard self.offset < target, let line = self.line else { return self.index }
            let isInText = self.index < line.bytes.endIndex
            self.offset += isInText ? line.encoding?.lengthInUTF8(of: line.bytes[self.index]) ?? 1 : 1
            self.index = isInText || self.keepsLineEnds ? self.index + 1 : line.end.endIndex
        }
    }
}
