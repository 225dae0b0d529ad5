package import MeshAPI
internal import MeshCore

/// Decodes text as editors and spreadsheets save it: UTF-8, UTF-16, UTF-32, Windows-1252, or what the user names.
package enum PlainText {
    package static let guessWarning =
        "it is not UTF-8, and was read as Windows-1252; if letters are wrong, save it as UTF-8 or name its encoding"

    /// The bytes from 0x80 to 0x9F. The others are those of Latin-1.
    private static let windows = Array(
        "€\u{FFFD}‚ƒ„…†‡ˆ‰Š‹Œ\u{FFFD}Ž\u{FFFD}\u{FFFD}‘’“”•–—˜™š›œ\u{FFFD}žŸ".unicodeScalars)
    private static let westernNames = ["utf-8", "utf8", "windows-1252", "cp1252", "iso-8859-1", "latin1", "us-ascii"]

    /// `declared` is the encoding that the file names itself, and `named` the user's. Both apply only if it is not Unicode.
    package static func decode(_ bytes: [UInt8], declared: String? = nil, named: NamedEncoding? = nil)
        throws(AgentError)
        -> (text: String, isGuessed: Bool)
    {
        guard TextEncoding(detecting: bytes) == .utf8 else {
            do { return (try TextEncoding.decode(bytes), false) } catch {
                throw AgentError(.invalidInput, error.message, hint: error.hint)
            }
        }
        guard !bytes.contains(0) else {
            throw AgentError(.invalidInput, "it is not text, since it has NUL bytes", hint: "save it as UTF-8")
        }
        let body = bytes.dropFirst(bytes.starts(with: TextEncoding.byteOrderMark) ? 3 : 0)
        let foreign = declared.flatMap { self.westernNames.contains($0) ? nil : $0 }
        // ISO-2022 switches between scripts with escapes, so it is valid UTF-8 too.
        let isShifted = (named?.name ?? foreign)?.contains("2022") == true && body.allSatisfy { $0 < 0x80 }
        if !isShifted, let text = String(validating: body, as: UTF8.self) { return (text, false) }
        var encoding = named
        if encoding == nil, let foreign { encoding = try NamedEncoding(foreign) }
        if let encoding {
            guard let text = encoding.decode(Array(body)) else {
                throw AgentError(
                    .invalidInput, "it is not text in \(encoding.name)",
                    hint: "name its real encoding, or save it as UTF-8")
            }
            return (text, false)
        }
        // Line by line, since one pasted or cut line must not garble a file that is UTF-8 otherwise.
        var letters = 0
        var accented = 0
        let lines = body.split(separator: 0x0A, omittingEmptySubsequences: false).map { line -> String in
            if let text = String(validating: line, as: UTF8.self) { return text }
            letters += line.count { $0 > 0x40 }
            accented += line.count { $0 >= 0x80 }
            return String(String.UnicodeScalarView(line.map(self.scalar)))
        }
        // No language that uses Windows-1252 has mostly such letters.
        guard accented < 16 || 2 * accented < letters else {
            throw AgentError(
                .invalidInput, "it is not text in UTF-8, UTF-16 or Windows-1252",
                hint: "save it as UTF-8, or name its encoding")
        }
        return (lines.joined(separator: "\n"), declared == nil || declared?.hasPrefix("utf") == true)
    }

    /// Whether a web page declares an encoding other than UTF-8 and Windows-1252.
    package static func isForeign(page bytes: [UInt8]) -> Bool {
        HTMLText.charset(of: bytes).map { !self.westernNames.contains($0) } ?? false
    }

    package static func scalar(windows1252 byte: UInt8) -> Unicode.Scalar {
        0x80..<0xA0 ~= byte ? self.windows[Int(byte - 0x80)] : Unicode.Scalar(byte)
    }

    /// With a line feed in place of each CR LF and CR.
    package static func withLineFeeds(_ text: String) -> String {
        guard text.utf8.contains(0x0D) else { return text }
        var bytes = [UInt8]()
        var previous = UInt8(0)
        for byte in text.utf8 {
            if byte != 0x0A || previous != 0x0D { bytes.append(byte == 0x0D ? 0x0A : byte) }
            previous = byte
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
