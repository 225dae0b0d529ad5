/// Reads the parts of an HTML tag, and the address and title of a link in Markdown.
struct MarkupCursor {
    let bytes: [UInt8]
    var place: Int

    private var next: Unicode.Scalar? { self.place < self.bytes.count ? Unicode.Scalar(self.bytes[self.place]) : nil }

    /// Whether only spaces are left on the line.
    var isAtLineEnd: Bool { self.bytes[self.place...].first { $0 != 0x20 && $0 != 0x09 }.map { $0 == 0x0A } ?? true }

    mutating func skip(_ scalar: Unicode.Scalar) -> Bool {
        guard self.next == scalar else { return false }
        self.place += 1
        return true
    }

    @discardableResult
    private mutating func read(while condition: (Unicode.Scalar) -> Bool) -> ArraySlice<UInt8> {
        let start = self.place
        while self.next.map(condition) == true { self.place += 1 }
        return self.bytes[start..<self.place]
    }

    private mutating func skipSpace() { self.read { $0.value <= 0x20 } }

    // MARK: Links

    /// An address in angle brackets may have spaces, and so whole sentences. Such an address is left out.
    mutating func readAddress() -> [UInt8] {
        self.skipSpace()
        if self.skip("<") {
            let address = self.read { $0 != ">" && $0 != "<" && $0 != "\n" }
            guard self.skip(">") else { return [] }
            return address.isEmpty || address.contains { $0 <= 0x20 } ? Array("#".utf8) : Array(address)
        }
        var depth = 0
        return Array(
            self.read { scalar in
                depth += scalar == "(" ? 1 : scalar == ")" ? -1 : 0
                return scalar.value > 0x20 && (0...32).contains(depth)
            })
    }

    /// Returns false if a title begins here and does not end. Its absence is no failure.
    mutating func skipTitle() -> Bool {
        let start = self.place
        self.skipSpace()
        guard let open = self.next, open == "\"" || open == "'" || open == "(" else {
            if self.next != ")" { self.place = start }
            return true
        }
        self.place += 1
        let close: Unicode.Scalar = open == "(" ? ")" : open
        var isEscaped = false
        self.read { scalar in
            defer { isEscaped = scalar == "\\" && !isEscaped }
            return isEscaped || scalar != close && scalar != open
        }
        guard self.skip(close) else { return false }
        self.read { $0 == " " || $0 == "\t" }
        return true
    }

    // MARK: Tags

    /// In lower case. Nil if no tag begins here, as in `a < b` or `<https://example.com>`.
    mutating func readTagName() -> String? {
        guard self.next.map({ $0.isASCII && $0.properties.isAlphabetic }) == true else { return nil }
        let name = self.read { $0.isASCII && ($0.properties.isAlphabetic || $0 == "-" || ("0"..."9").contains($0)) }
        guard self.next.map({ $0.value <= 0x20 || $0 == ">" || $0 == "/" }) ?? true else { return nil }
        return String(decoding: name, as: UTF8.self).lowercased()
    }

    /// Moves past the end of the tag. Returns false if what follows the name is not a list of attributes.
    mutating func skipAttributes() -> Bool {
        while true {
            self.skipSpace()
            if self.skip("/") || self.next == ">" { return self.skip(">") }
            let name = self.read {
                $0.isASCII && ($0.properties.isAlphabetic || "0123456789_:.-".unicodeScalars.contains($0))
            }
            guard !name.isEmpty else { return false }
            self.skipSpace()
            guard self.skip("=") else { continue }
            self.skipSpace()
            if let quote = self.next, quote == "\"" || quote == "'" {
                self.place += 1
                self.read { $0 != quote }
                guard self.skip(quote) else { return false }
            } else {
                self.read { $0.value > 0x20 && !"\"'=<>`".unicodeScalars.contains($0) }
            }
        }
    }
}
