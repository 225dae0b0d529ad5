/// Cuts a text after a number of characters or words. The result does not depend on how the text is split into pieces.
struct LengthLimit: Sendable {
    /// What is left.
    var characters: Int?
    var words: Int?
    private(set) var hasCut = false
    private var isInWord = false
    /// White space that is dropped if the next word is.
    private var space = ""

    var isUnlimited: Bool { self.characters == nil && self.words == nil }

    /// The stricter of both limits.
    func merged(with other: LengthLimit) -> LengthLimit {
        var merged = self
        merged.characters = [self.characters, other.characters].compactMap(\.self).min()
        merged.words = [self.words, other.words].compactMap(\.self).min()
        return merged
    }

    func cuts(_ text: String) -> Bool {
        var limit = self
        _ = limit.take(text, isLast: true)
        return limit.hasCut
    }

    mutating func take(_ piece: String, isLast: Bool) -> String {
        guard !self.isUnlimited else { return piece }
        var output = ""
        for scalar in piece.unicodeScalars where !self.hasCut {
            let isSpace = scalar.properties.isWhitespace
            let startsWord = !isSpace && !self.isInWord
            if self.characters == 0 || startsWord && self.words == 0 {
                output += self.characters == 0 ? self.space : "... [truncated]"
                self.hasCut = true
                self.space = ""
                break
            }
            self.characters? -= 1
            if startsWord { self.words? -= 1 }
            self.isInWord = !isSpace
            self.space.unicodeScalars.append(scalar)
            if !isSpace { output += exchange(&self.space, with: "") }
        }
        return isLast ? output + exchange(&self.space, with: "") : output
    }
}
