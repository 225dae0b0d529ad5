extension String {
    /// Whether the string is not empty, and has only ASCII letters, digits and the given punctuation.
    package func isIdentifier(bytesMax: Int, punctuation: String) -> Bool {
        (1...bytesMax).contains(self.utf8.count)
            && self.allSatisfy { ($0.isASCII && ($0.isLetter || $0.isNumber)) || punctuation.contains($0) }
    }

    /// Counts Unicode scalars, since one character may have any number of bytes.
    package func clipped(to count: Int) -> String {
        String(String.UnicodeScalarView(self.unicodeScalars.prefix(count)))
    }
}
