/// One pattern in the syntax of `.gitignore`, without a `!`.
package struct GitPattern {
    package let text: String
    private let pattern: IgnorePattern

    /// Nil if the text is malformed, negated or a comment.
    package init?(_ text: String) {
        let patterns = IgnorePattern.all(in: Array(text.utf8))
        guard patterns.count == 1, !patterns[0].isNegated else { return nil }
        self.text = text
        self.pattern = patterns[0]
    }

    /// It does not look at the directories above the path.
    package func matches(_ path: WorkPath, isDirectory: Bool) -> Bool {
        self.pattern.matches(path.nameBytes[...], isDirectory: isDirectory)
    }
}

extension WorkPath {
    var nameBytes: [[UInt8]] { self.text.utf8.split(separator: UInt8(ascii: "/")).map { Array($0) } }
}
