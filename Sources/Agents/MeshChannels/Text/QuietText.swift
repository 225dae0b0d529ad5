internal import MeshRuns

/// A model's Markdown, changed so that it notifies nobody outside the ticket, loads no image and hides nothing.
///
/// A space without width breaks what the forge would act on. Blocks of code stay as they are, so they can be copied.
struct QuietText {
    /// A comment on GitHub has at most 65,536 characters.
    private static let lengthMax = 60_000
    /// The marks that close a block after a cut must fit into the comment too.
    private static let marksMax = 1_000
    private static let gap: Unicode.Scalar = "\u{200B}"

    /// Logins in lower case.
    var participants: Set<String>

    func of(_ markdown: String) -> String {
        var lines: [String] = []
        var fence: CodeFence?
        var length = 0
        // Whether an indented fence opens or closes a block depends on the lists around it.
        var knowsBlocks = true
        var isCut = false
        for line in markdown.markdownLines {
            var quiet = String(line)
            let bytes = ArraySlice(line.utf8)
            if let open = fence {
                if open.isClosed(by: bytes) { fence = nil }
            } else if knowsBlocks, let opened = CodeFence(bytes), opened.indentation == 0,
                opened.marks.count <= Self.marksMax
            {
                fence = opened
            } else {
                if ["```", "~~~", "$$"].contains(where: { bytes.has($0.utf8) }) { knowsBlocks = false }
                quiet = self.quiet(line)
            }
            lines.append(Self.clipped(quiet, to: Self.lengthMax - length))
            length += quiet.unicodeScalars.count + 1
            isCut = length > Self.lengthMax
            if isCut { break }
        }
        if let fence { lines.append(String(decoding: fence.marks, as: UTF8.self)) }
        if isCut { lines.append("\n(The rest is too long for a comment. `meshnode runs show` has all of it.)") }
        return lines.joined(separator: "\n")
    }

    /// It does not cut within a mention, since the start of a participant's login may be another person's.
    static func clipped(_ quiet: String, to count: Int) -> String {
        let start = quiet.clipped(to: count).unicodeScalars
        guard quiet.unicodeScalars.count > count, let sign = start.suffix(101).lastIndex(of: "@") else {
            return String(start)
        }
        return String(start[..<sign])
    }

    private func quiet(_ line: Substring) -> String {
        let scalars = Array(line.unicodeScalars)
        var result = String.UnicodeScalarView()
        for (index, scalar) in scalars.enumerated() {
            result.append(scalar)
            let rest = scalars[(index + 1)...]
            guard let next = rest.first else { break }
            let isActive: Bool
            switch scalar {
            case "@":
                let name = rest.prefix(100).prefix { Self.isWord($0) || "-_./\\&".unicodeScalars.contains($0) }
                var login = String(String.UnicodeScalarView(name)).lowercased()
                while login.hasSuffix(".") { login.removeLast() }
                let isInWord = index > 0 && Self.isWord(scalars[index - 1])
                isActive = next != " " && !isInWord && (login.isEmpty || !self.participants.contains(login))
            case "<": isActive = Self.isWord(next) && !Self.isLink(rest) || "!?/".unicodeScalars.contains(next)
            case "!": isActive = next == "["
            case "&": isActive = next == "#" || rest.starts(with: "commat;".unicodeScalars)
            default: isActive = false
            }
            if isActive { result.append(Self.gap) }
        }
        return String(result)
    }

    private static func isLink(_ text: ArraySlice<Unicode.Scalar>) -> Bool {
        ["http://", "https://"].contains { text.starts(with: $0.unicodeScalars) }
    }

    private static func isWord(_ scalar: Unicode.Scalar) -> Bool {
        scalar.isASCII && (scalar.properties.isAlphabetic || ("0"..."9").contains(scalar))
    }

    /// A block of code that shows the text exactly, with the numbers of characters that a page would not show.
    static func verbatim(_ text: String) -> String {
        let shown = text.unicodeScalars.map {
            VisibleText.hides($0) || $0 == "\r" ? "\\u{\(String($0.value, radix: 16))}" : String($0)
        }.joined()
        let longest = shown.utf8.split { $0 != UInt8(ascii: "`") }.map(\.count).max() ?? 0
        let marks = String(repeating: "`", count: max(3, longest + 1))
        return "\(marks)\n\(shown)\n\(marks)"
    }
}
