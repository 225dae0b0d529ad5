extension String {
    /// With the id of one run in place of another's, also where that is shortened to 8 digits.
    package func replacing(run old: String, with new: String) -> String {
        self.replacing(old, with: new).replacing(old.prefix(8), with: new.prefix(8))
    }

    /// Whether the string is not empty, and has only ASCII letters, digits and the given punctuation.
    package func isIdentifier(bytesMax: Int, punctuation: String) -> Bool {
        (1...bytesMax).contains(self.utf8.count)
            && self.allSatisfy { ($0.isASCII && ($0.isLetter || $0.isNumber)) || punctuation.contains($0) }
    }

    package static let signalNameRule = "use 1 to 128 bytes without '/' and control characters"

    package var isSignalName: Bool {
        1...128 ~= self.utf8.count && !self.unicodeScalars.contains { $0.value < 0x20 || $0 == "/" }
    }

    /// Counts Unicode scalars, since one character may have any number of bytes.
    package func clipped(to count: Int) -> String {
        String(String.UnicodeScalarView(self.unicodeScalars.prefix(count)))
    }
}
