internal import MeshRuns

/// A model's Markdown, changed so that it notifies nobody outside the ticket, loads no image and hides nothing.
///
/// A space without width breaks what the forge would act on. Blocks of code stay as they are, so they can be copied.
struct QuietText {
    /// A comment on GitHub has at most 65,536 characters.
    private static let lengthMax = 60_000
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
            if let open = fence {
                if open.isClosed(by: line) { fence = nil }
            } else if knowsBlocks, let opened = CodeFence(line), opened.indentation == 0 {
                fence = opened
            } else {
                if line.contains("```") || line.contains("~~~") || line.contains("$$") { knowsBlocks = false }
                quiet = self.quiet(line)
            }
            lines.append(quiet.clipped(to: Self.lengthMax - length))
            length += quiet.unicodeScalars.count + 1
            isCut = length > Self.lengthMax
            if isCut { break }
        }
        if let fence { lines.append(String(fence.marks)) }
        if isCut { lines.append("\n(The rest is too long for a comment. `meshnode runs show` has all of it.)") }
        return lines.joined(separator: "\n")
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
