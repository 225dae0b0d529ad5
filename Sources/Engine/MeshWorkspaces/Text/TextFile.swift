internal import MeshAPI

/// A text file in memory. It shows its text in UTF-8 with line feeds, and saves changes in its own encoding and line ends.
package struct TextFile {
    private let format: TextFormat
    private let body: [UInt8]

    /// Unless the bytes are the whole file, their last character may be cut, and is left out.
    package init(_ bytes: [UInt8], in format: TextFormat, isWhole: Bool = true) {
        var rest = Array(bytes.dropFirst(format.mark.count))
        var body = format.takeBody(from: &rest)
        if !isWhole, let last = body.suffix(4).lastIndex(where: { !UTF8.isContinuation($0) }) {
            body.removeSubrange(last...)
        }
        self.format = format
        self.body = body
    }

    package var text: String { String(decoding: self.utf8(keepingLineEnds: false), as: UTF8.self) }

    /// False if it should be UTF-8, but is not.
    package var isValid: Bool { String(validating: self.body, as: UTF8.self) != nil }

    /// The file as it would be saved. It differs from the original if that is not valid in an encoding other than UTF-8.
    package var bytes: [UInt8]? { self.saved(self.body) }

    /// With the bytes that are not valid.
    package func utf8(keepingLineEnds: Bool) -> [UInt8] {
        self.format.text(of: self.body, keepingLineEnds: keepingLineEnds)
    }

    /// The file with `new` in place of each range of `utf8(keepingLineEnds:)`. All other bytes stay as they are.
    ///
    /// The ranges are in order, and do not overlap. Nil if the file's encoding cannot hold the new text.
    package func replacing(_ ranges: [Range<Int>], with new: [UInt8], keepingLineEnds: Bool) -> [UInt8]? {
        let usualEnd = self.usualEnd
        let parts = new.split(separator: 0x0A, omittingEmptySubsequences: false)
        var cursor = Cursor(self.format.lines(of: self.body), keepingLineEnds: keepingLineEnds)
        var body: [UInt8] = []
        var copied = 0
        for range in ranges {
            body += self.body[copied..<cursor.advance(to: range.lowerBound)]
            // The new lines end like the one in which they begin.
            let end = cursor.line.flatMap { $0.end.isEmpty ? nil : $0.end } ?? usualEnd
            body += parts.joined(separator: keepingLineEnds ? [0x0A] : end)
            copied = cursor.advance(to: range.upperBound)
        }
        return self.saved(body + self.body[copied...])
    }

    /// The file with another text. A line that it already has keeps its end. `change` says what could not be kept.
    ///
    /// A text with carriage returns has chosen its own line ends. Nil if the file's encoding cannot hold the text.
    package func rewritten(as text: String) -> (bytes: [UInt8], change: String?)? {
        let usualEnd = self.usualEnd
        let hasMark = !self.format.mark.isEmpty && text.unicodeScalars.first == "\u{FEFF}"
        let lines = TextFormat.plain.lines(of: Array(text.utf8.dropFirst(hasMark ? 3 : 0)))
        let hasOwnEnds = lines.contains { $0.end.count == 2 }
        var earlier = self.ends(ofLinesLike: lines)
        var body: [UInt8] = []
        for line in lines {
            let end = earlier[line.bytes]?.popFirst().flatMap { $0.isEmpty ? nil : $0 } ?? usualEnd
            body += line.bytes
            body += hasOwnEnds || line.end.isEmpty ? line.end : end
        }
        var changes = self.isValid ? [] : ["it is now UTF-8"]
        if hasOwnEnds, self.format.lines(of: self.body).contains(where: { $0.end.count == 1 }) {
            changes.append("it now has the CRLF line ends that were given")
        }
        return self.saved(body).map { ($0, changes.isEmpty ? nil : changes.joined(separator: "; ")) }
    }

    /// The end that most lines have, and new lines get.
    private var usualEnd: ArraySlice<UInt8> {
        var counts: [ArraySlice<UInt8>: Int] = [:]
        for line in self.format.lines(of: self.body) { counts[line.end, default: 0] += 1 }
        let ends: [ArraySlice<UInt8>] = [[0x0A], [0x0D, 0x0A], [0x0D]]
        return ends.max { counts[$0] ?? 0 < counts[$1] ?? 0 } ?? [0x0A]
    }

    /// The ends of the file's lines that have the text of one of `others`, by that text.
    private func ends(ofLinesLike others: SavedLines) -> [ArraySlice<UInt8>: ArraySlice<ArraySlice<UInt8>>] {
        var counts: [ArraySlice<UInt8>: Int] = [:]
        for line in others { counts[line.bytes, default: 0] += 1 }
        var found: [ArraySlice<UInt8>: ArraySlice<ArraySlice<UInt8>>] = [:]
        for line in self.format.lines(of: self.body) where found[line.bytes]?.count ?? 0 < counts[line.bytes] ?? 0 {
            found[line.bytes, default: []].append(line.end)
        }
        return found
    }

    private func saved(_ body: [UInt8]) -> [UInt8]? { self.format.encoding.encode(body).map { self.format.mark + $0 } }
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
            self.offset += 1
            self.index = self.index < line.bytes.endIndex || self.keepsLineEnds ? self.index + 1 : line.end.endIndex
        }
    }
}
