/// The line that opens a block of code in Markdown.
///
/// Markup is compared as bytes. As a `Character`, a backtick with an accent is no backtick, and U+1FEF is one.
struct CodeFence {
    /// Its backticks or tildes.
    let marks: ArraySlice<UInt8>
    /// The number of spaces before them.
    let indentation: Int
    /// What follows the marks, of which a page shows nothing.
    let info: ArraySlice<UInt8>

    init?(_ line: ArraySlice<UInt8>) {
        let text = line.drop { $0 == 0x20 }
        guard let mark = text.first, "`~".utf8.contains(mark) else { return nil }
        self.marks = text.prefix { $0 == mark }
        self.indentation = line.count - text.count
        self.info = text.dropFirst(self.marks.count)
        guard self.marks.count >= 3, mark == UInt8(ascii: "~") || !self.info.contains(mark) else { return nil }
    }

    /// In a list, the line may be indented further than the one that has opened the block.
    func isClosed(by line: ArraySlice<UInt8>) -> Bool {
        guard let fence = CodeFence(line), fence.indentation < self.indentation + 4 else { return false }
        return fence.marks.starts(with: self.marks) && fence.info.allSatisfy(" \t".utf8.contains)
    }
}

extension ArraySlice<UInt8> {
    /// The standard library's search is not specialized for bytes, and is many times slower.
    func has(_ wanted: some Collection<UInt8>) -> Bool {
        let first = wanted.first
        return self.indices.contains { self[$0] == first && self[$0...].starts(with: wanted) }
    }
}

extension String {
    /// The lines as Markdown counts them.
    var markdownLines: [Substring] {
        self.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r" || $0 == "\r\n" }
    }
}
