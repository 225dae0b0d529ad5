/// The line that opens a block of code in Markdown.
struct CodeFence {
    /// Its backticks or tildes.
    let marks: Substring
    /// The number of spaces before them.
    let indentation: Int
    /// What follows the marks, of which a page shows nothing.
    let info: Substring

    init?(_ line: Substring) {
        let text = line.drop { $0 == " " }
        guard let mark = text.first, mark == "`" || mark == "~" else { return nil }
        self.marks = text.prefix { $0 == mark }
        self.indentation = line.count - text.count
        self.info = text.dropFirst(self.marks.count)
        guard self.marks.count >= 3, mark == "~" || !self.info.contains("`") else { return nil }
    }

    /// In a list, the line may be indented further than the one that has opened the block.
    func isClosed(by line: Substring) -> Bool {
        guard let fence = CodeFence(line), fence.indentation < self.indentation + 4 else { return false }
        return fence.marks.hasPrefix(self.marks) && fence.info.allSatisfy { $0 == " " || $0 == "\t" }
    }
}

extension String {
    /// The lines as Markdown counts them.
    var markdownLines: [Substring] {
        self.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r" || $0 == "\r\n" }
    }
}
