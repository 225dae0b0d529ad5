internal import MeshKnowledge

/// Cuts Markdown into parts that can be shown apart from each other.
struct MarkdownSplitter {
    /// The line that opens a fenced code block (CommonMark, 4.5), also in a list or a quotation.
    private struct Fence {
        private static let prefixes = " \t>-*+.)0123456789"
        /// A longer line is no fence, so repeating one takes little of a part.
        private static let lengthMax = 200

        let opening: Substring
        let closing: String
        private let marker: Substring
        private let indentation: Int

        init?(_ line: Substring) {
            let prefix = line.prefix(while: Self.prefixes.contains)
            let rest = line[prefix.endIndex...]
            guard let first = rest.first, "`~".contains(first), line.utf16.count <= Self.lengthMax else { return nil }
            let marker = rest.prefix { $0 == first }
            guard marker.count >= 3, first == "~" || !rest[marker.endIndex...].contains("`") else { return nil }
            self.opening = line
            self.closing = String(prefix.map { $0 == ">" || $0 == "\t" ? $0 : " " }) + marker
            self.marker = marker
            self.indentation = prefix.count
        }

        func isClosed(by line: Substring) -> Bool {
            let prefix = line.prefix { $0.isWhitespace || $0 == ">" && self.closing.contains(">") }
            let rest = line[prefix.endIndex...]
            return prefix.count < self.indentation + 4 && rest.hasPrefix(self.marker)
                && rest.drop { $0 == self.marker.first }.allSatisfy(\.isWhitespace)
        }
    }

    /// The most Unicode scalars of a part.
    let size: Int
    /// A longer code block than `size` is a part of its own, up to so many UTF-16 code units.
    let codeSize: Int

    /// A code block that fits no part is cut between its lines, and each of its parts has both fences.
    func parts(of text: String) -> [String] {
        guard text.unicodeScalars.count > self.size else { return Chunker(size: self.size).chunks(of: text) }
        var parts: [String] = []
        var room = 0
        for piece in self.pieces(of: text) {
            let length = piece.unicodeScalars.count
            if length + 2 <= room {
                parts[parts.count - 1] += "\n\n" + piece
                room -= length + 2
            } else {
                parts.append(piece)
                room = self.size - length
            }
        }
        return parts
    }

    /// Passages of prose and code blocks, each of which fits a part.
    private func pieces(of text: String) -> [String] {
        var pieces: [String] = []
        var lines: [Substring] = []
        var fence: Fence?
        func endProse() {
            pieces += Chunker(size: self.size).chunks(of: lines.joined(separator: "\n"))
            lines = []
        }
        for line in text.split(omittingEmptySubsequences: false, whereSeparator: { $0 == "\n" || $0 == "\r\n" }) {
            if let open = fence, open.isClosed(by: line) {
                pieces += self.blocks(of: lines, in: open)
                (fence, lines) = (nil, [])
            } else if fence == nil, let opened = Fence(line) {
                endProse()
                fence = opened
            } else {
                lines.append(line)
            }
        }
        if let fence { pieces += self.blocks(of: lines, in: fence) } else { endProse() }
        return pieces
    }

    private func blocks(of lines: [Substring], in fence: Fence) -> [String] {
        let bodySize = self.codeSize - fence.opening.utf16.count - fence.closing.utf16.count - 2
        var bodies = [""]
        var length = 0
        for line in lines.flatMap({ Self.slices(of: $0, size: bodySize) }) {
            if length + line.utf16.count > bodySize, length > 0 {
                bodies.append("")
                length = 0
            }
            bodies[bodies.count - 1] += line + "\n"
            length += line.utf16.count + 1
        }
        return bodies.map { "\(fence.opening)\n\($0)\(fence.closing)" }
    }

    /// Cuts a line that fits no part.
    private static func slices(of line: Substring, size: Int) -> [String] {
        guard line.utf16.count > size else { return [String(line)] }
        var slices = [""]
        var length = 0
        for scalar in line.unicodeScalars {
            if length + UTF16.width(scalar) > size {
                slices.append("")
                length = 0
            }
            slices[slices.count - 1].unicodeScalars.append(scalar)
            length += UTF16.width(scalar)
        }
        return slices
    }
}
