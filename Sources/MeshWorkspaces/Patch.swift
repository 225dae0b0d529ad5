/// The difference between two versions of a file, in the format of `git diff`.
package enum Patch {
    private static let fileBytesMax = 1 << 20
    private static let context = 3
    /// Finding the shortest difference takes quadratic time, so a longer changed part is shown as replaced.
    private static let comparedLinesMax = 4_000

    /// Neither entry is a directory. For a binary or a large file, the text only says that it differs.
    package static func text(of path: WorkPath, from old: FileEntry?, to new: FileEntry?, reading reader: PackReader)
        async throws -> String
    {
        if let old, let new, (old.target == nil) != (new.target == nil) {
            let removal = try await Self.text(of: path, from: old, to: nil, reading: reader)
            return removal + (try await Self.text(of: path, from: nil, to: new, reading: reader))
        }
        func mode(_ entry: FileEntry) -> String {
            entry.target != nil ? "120000" : entry.mode & 0o100 == 0 ? "100644" : "100755"
        }
        func name(_ side: String) -> String {
            let escaped = path.text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"")
            return escaped == path.text ? "\(side)/\(path)" : "\"\(side)/\(escaped)\""
        }
        func bytes(_ entry: FileEntry?) async throws -> [UInt8] {
            guard let entry else { return [] }
            if let target = entry.target { return Array(target.utf8) }
            return entry.size > Self.fileBytesMax ? [0] : try await reader.read(entry)
        }
        var text = "diff --git \(name("a")) \(name("b"))\n"
        switch (old.map(mode), new.map(mode)) {
        case (nil, let mode?): text += "new file mode \(mode)\n"
        case (let mode?, nil): text += "deleted file mode \(mode)\n"
        case (let before?, let after?) where before != after: text += "old mode \(before)\nnew mode \(after)\n"
        default: break
        }
        guard new?.hasContent(of: old) != true else { return text }
        let left = old == nil ? "/dev/null" : name("a")
        let right = new == nil ? "/dev/null" : name("b")
        guard let hunks = Self.hunks(from: try await bytes(old), to: try await bytes(new)) else {
            return text + "Binary files \(left) and \(right) differ\n"
        }
        let end = path.text.contains(" ") ? "\t\n" : "\n"
        return hunks.isEmpty ? text : text + "--- \(left)\(end)+++ \(right)\(end)" + hunks
    }

    /// Nil unless both are text.
    private static func hunks(from old: [UInt8], to new: [UInt8]) -> String? {
        guard let old = Self.lines(of: old), let new = Self.lines(of: new) else { return nil }
        let lines = Self.marked(old, new)
        var ranges: [Range<Int>] = []
        for index in lines.indices where lines[index].mark != " " {
            let range = max(0, index - Self.context)..<min(lines.count, index + Self.context + 1)
            let start = ranges.last.flatMap { $0.upperBound >= range.lowerBound ? ranges.removeLast().lowerBound : nil }
            ranges.append((start ?? range.lowerBound)..<range.upperBound)
        }
        var text = ""
        var position = 0
        var before = (old: 0, new: 0)
        for range in ranges {
            let gap = range.lowerBound - position
            let count = (old: lines[range].count { $0.mark != "+" }, new: lines[range].count { $0.mark != "-" })
            func span(_ before: Int, _ count: Int) -> String { "\(before + gap + min(1, count)),\(count)" }
            text += "@@ -\(span(before.old, count.old)) +\(span(before.new, count.new)) @@\n"
            for (mark, line) in lines[range] {
                text += "\(mark)" + String(decoding: line, as: UTF8.self)
                if line.last != 0x0A { text += "\n\\ No newline at end of file\n" }
            }
            position = range.upperBound
            before = (before.old + gap + count.old, before.new + gap + count.new)
        }
        return text
    }

    /// With their line feeds.
    private static func lines(of bytes: [UInt8]) -> [ArraySlice<UInt8>]? {
        guard !bytes.contains(0), String(validating: bytes, as: UTF8.self) != nil else { return nil }
        return bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
            .map { bytes[$0.startIndex..<min(bytes.count, $0.endIndex + 1)] }.filter { !$0.isEmpty }
    }

    private static func marked(_ old: [ArraySlice<UInt8>], _ new: [ArraySlice<UInt8>])
        -> [(mark: Character, line: ArraySlice<UInt8>)]
    {
        let head = zip(old, new).prefix(while: ==).count
        let tail = zip(old[head...].reversed(), new[head...].reversed()).prefix(while: ==).count
        var removed = Set(head..<old.count - tail)
        var added = Set(head..<new.count - tail)
        // Lines that only one side has are changes for certain, and need no comparison.
        var numbers: [ArraySlice<UInt8>: Int] = [:]
        for index in removed { numbers[old[index]] = index }
        let right = added.sorted().filter { numbers[new[$0]] != nil }
        let shared = Set(right.map { numbers[new[$0]] })
        let left = removed.sorted().filter { shared.contains(numbers[old[$0]]) }
        if left.count + right.count <= Self.comparedLinesMax {
            removed.subtract(left)
            added.subtract(right)
            for change in right.map({ numbers[new[$0]] }).difference(from: left.map { numbers[old[$0]] }) {
                switch change {
                case .remove(let offset, _, _): removed.insert(left[offset])
                case .insert(let offset, _, _): added.insert(right[offset])
                }
            }
        }
        var lines = [(mark: Character, line: ArraySlice<UInt8>)]()
        var next = 0
        for index in 0...old.count {
            while !removed.contains(index), added.contains(next) {
                lines.append(("+", new[next]))
                next += 1
            }
            guard index < old.count else { break }
            lines.append((removed.contains(index) ? "-" : " ", old[index]))
            if !removed.contains(index) { next += 1 }
        }
        return lines
    }
}
