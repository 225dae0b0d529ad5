/// The changed lines of a text with some lines around them, in the unified format.
enum Hunks {
    private typealias Line = ArraySlice<UInt8>

    private static let context = 3
    private static let lineFeed: UInt8 = 0x0A
    /// From the first change to the last. Each line needs about 100 bytes during the comparison.
    private static let linesMax = 500_000
    /// JSON may need six bytes for one.
    private static let bytesMax = 6 << 20

    /// Nil unless both are text in UTF-8, and their difference is of moderate size.
    static func text(from old: [UInt8], to new: [UInt8]) -> String? {
        guard Self.isText(old), Self.isText(new) else { return nil }
        let (head, tail) = Self.equalEnds(old, new)
        guard let left = Self.lines(of: old[head..<old.count - tail]),
            let right = Self.lines(of: new[head..<new.count - tail])
        else { return nil }
        let lines = Self.marked(left, right)
        let skipped = old[..<head].count { $0 == Self.lineFeed }
        var text: [UInt8] = []
        var position = 0
        var before = (old: skipped, new: skipped)
        for range in Self.ranges(around: lines.indices.filter { lines[$0].mark != " " }, count: lines.count) {
            let gap = range.lowerBound - position
            let count = (old: lines[range].count { $0.mark != "+" }, new: lines[range].count { $0.mark != "-" })
            func span(_ before: Int, _ count: Int) -> String { "\(before + gap + min(1, count)),\(count)" }
            text += "@@ -\(span(before.old, count.old)) +\(span(before.new, count.new)) @@\n".utf8
            for (mark, line) in lines[range] {
                text.append(UInt8(ascii: mark))
                text += line
                if line.last != Self.lineFeed { text += "\n\\ No newline at end of file\n".utf8 }
                guard text.count <= Self.bytesMax else { return nil }
            }
            position = range.upperBound
            before = (before.old + gap + count.old, before.new + gap + count.new)
        }
        return String(decoding: text, as: UTF8.self)
    }

    private static func isText(_ bytes: [UInt8]) -> Bool {
        !bytes.contains(0) && String(validating: bytes, as: UTF8.self) != nil
    }

    /// How many bytes at the start and at the end are whole lines that are equal, and too far from a change to be shown.
    private static func equalEnds(_ old: [UInt8], _ new: [UInt8]) -> (head: Int, tail: Int) {
        let shorter = min(old.count, new.count)
        var head = 0
        while head < shorter, old[head] == new[head] { head += 1 }
        head = old[..<head].lastIndex(of: Self.lineFeed).map { $0 + 1 } ?? 0
        var tail = 0
        while head + tail < shorter, old[old.count - 1 - tail] == new[new.count - 1 - tail] { tail += 1 }
        for _ in 0..<Self.context { head = old[..<head].dropLast().lastIndex(of: Self.lineFeed).map { $0 + 1 } ?? 0 }
        for _ in 0...Self.context {
            tail = old.suffix(tail).firstIndex(of: Self.lineFeed).map { old.count - $0 - 1 } ?? 0
        }
        return (head, tail)
    }

    /// With their line feeds. Nil if they are too many.
    private static func lines(of bytes: ArraySlice<UInt8>) -> [Line]? {
        var lines: [Line] = []
        var rest = bytes
        while !rest.isEmpty {
            guard lines.count < Self.linesMax else { return nil }
            let end = rest.firstIndex(of: Self.lineFeed).map { $0 + 1 } ?? rest.endIndex
            lines.append(rest[..<end])
            rest = rest[end...]
        }
        return lines
    }

    private static func ranges(around changes: [Int], count: Int) -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        for index in changes {
            let range = max(0, index - Self.context)..<min(count, index + Self.context + 1)
            let start = ranges.last.flatMap { $0.upperBound >= range.lowerBound ? ranges.removeLast().lowerBound : nil }
            ranges.append((start ?? range.lowerBound)..<range.upperBound)
        }
        return ranges
    }

    /// A hunk with fewer lines of context than usual tells git that the file ends there. So equal lines at the ends stay equal.
    private static func marked(_ old: [Line], _ new: [Line]) -> [(mark: Unicode.Scalar, line: Line)] {
        let head = zip(old, new).prefix(Self.context).prefix(while: ==).count
        let tail = zip(old[head...].reversed(), new[head...].reversed()).prefix(while: ==).count
        let middle = CommonLines.pairs(of: old[head..<old.count - tail], and: new[head..<new.count - tail])
        let last = (0..<tail).map { (old: old.count - tail + $0, new: new.count - tail + $0) }
        var lines: [(mark: Unicode.Scalar, line: Line)] = old[..<head].map { (" ", $0) }
        var next = (old: head, new: head)
        for pair in middle + last + [(old: old.count, new: new.count)] {
            for line in old[next.old..<pair.old] { lines.append(("-", line)) }
            for line in new[next.new..<pair.new] { lines.append(("+", line)) }
            if pair.old < old.count { lines.append((" ", old[pair.old])) }
            next = (pair.old + 1, pair.new + 1)
        }
        return lines
    }
}
