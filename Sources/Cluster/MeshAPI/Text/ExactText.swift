// Searches by Unicode scalars. Those of `String` compare whole characters, so they miss the `\n` of CR LF, a word before a
// vowel sign, and an emoji before its skin tone.
extension String {
    func hasSameBytes(as other: String) -> Bool {
        self.utf8.count == other.utf8.count && self == other
            && (self.utf8Span.isKnownASCII || self.utf8.elementsEqual(other.utf8))
    }

    package func includes(_ part: String) -> Bool { part.isEmpty || !self.offsets(of: part, countMax: 1).isEmpty }

    /// For a search by a person. It also finds the part with its accents composed in another way.
    package func mentions(_ part: String) -> Bool { self.includes(part) || self.contains(part) }

    /// Keeps empty parts. The separator must not be empty.
    package func parts(separatedBy separator: String) -> [String] {
        let (bytes, ends) = (Array(self.utf8), self.offsets(of: separator, countMax: .max))
        let starts = [0] + ends.map { $0 + separator.utf8.count }
        return zip(starts, ends + [bytes.count]).map { String(decoding: bytes[$0..<$1], as: UTF8.self) }
    }

    package func replacing(exactly old: String, with new: String) -> String {
        self.parts(separatedBy: old).joined(separator: new)
    }

    /// Knuth, Morris and Pratt. `firstRange` on UTF-8 is not specialized, and takes 160 ns for each byte.
    private func offsets(of part: String, countMax: Int) -> [Int] {
        let wanted = Array(part.utf8)
        var borders = [0]
        func extend(_ length: Int, by byte: UInt8) -> Int {
            var length = length
            while length > 0, wanted[length] != byte { length = borders[length - 1] }
            return wanted[length] == byte ? length + 1 : 0
        }
        for byte in wanted.dropFirst() { borders.append(extend(borders[borders.count - 1], by: byte)) }
        var (found, length): ([Int], Int) = ([], 0)
        for (offset, byte) in self.utf8.enumerated() {
            length = extend(length, by: byte)
            guard length == wanted.count else { continue }
            found.append(offset + 1 - length)
            length = 0
            if found.count == countMax { break }
        }
        return found
    }
}
