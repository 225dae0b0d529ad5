internal import MeshAPI
internal import MeshCore

/// Decodes text as editors and spreadsheets save it: UTF-8, UTF-16, UTF-32 or Windows-1252.
enum PlainText {
    /// The bytes from 0x80 to 0x9F. The others are those of Latin-1.
    private static let windows = Array(
        "€\u{FFFD}‚ƒ„…†‡ˆ‰Š‹Œ\u{FFFD}Ž\u{FFFD}\u{FFFD}‘’“”•–—˜™š›œ\u{FFFD}žŸ".unicodeScalars)
    private static let westernNames = ["utf-8", "utf8", "windows-1252", "cp1252", "iso-8859-1", "latin1", "us-ascii"]

    /// `declared` is the encoding that the file names itself.
    static func decode(_ bytes: [UInt8], declared: String? = nil) throws(AgentError) -> String {
        guard TextEncoding(detecting: bytes) == .utf8 else {
            do { return try TextEncoding.decode(bytes) } catch {
                throw AgentError(.invalidInput, error.message, hint: error.hint)
            }
        }
        guard !bytes.contains(0) else {
            throw AgentError(.invalidInput, "it is not text, since it has NUL bytes", hint: "save it as UTF-8")
        }
        let body = bytes.dropFirst(bytes.starts(with: TextEncoding.byteOrderMark) ? 3 : 0)
        if let text = String(validating: body, as: UTF8.self) { return text }
        if let declared, !self.westernNames.contains(declared) {
            throw AgentError(.invalidInput, "its encoding \(declared) is not supported", hint: "save it as UTF-8")
        }
        // Line by line, since one pasted or cut line must not garble a file that is UTF-8 otherwise.
        var (letters, accented) = (0, 0)
        let lines = body.split(separator: 0x0A, omittingEmptySubsequences: false).map { line -> String in
            if let text = String(validating: line, as: UTF8.self) { return text }
            letters += line.count { $0 > 0x40 }
            accented += line.count { $0 >= 0x80 }
            return String(String.UnicodeScalarView(line.map(self.scalar)))
        }
        // No language that uses Windows-1252 has mostly such letters.
        guard accented < 16 || 2 * accented < letters else {
            throw AgentError(.invalidInput, "it is not text in UTF-8, UTF-16 or Windows-1252", hint: "save it as UTF-8")
        }
        return lines.joined(separator: "\n")
    }

    static func scalar(windows1252 byte: UInt8) -> Unicode.Scalar {
        0x80..<0xA0 ~= byte ? self.windows[Int(byte - 0x80)] : Unicode.Scalar(byte)
    }

    /// With a line feed in place of each CR LF and CR.
    static func withLineFeeds(_ text: String) -> String {
        guard text.utf8.contains(0x0D) else { return text }
        var (bytes, previous) = ([UInt8](), UInt8(0))
        for byte in text.utf8 {
            if byte != 0x0A || previous != 0x0D { bytes.append(byte == 0x0D ? 0x0A : byte) }
            previous = byte
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
