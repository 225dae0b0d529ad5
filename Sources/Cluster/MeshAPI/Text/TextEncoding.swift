internal import Glibc
public import MeshCore

/// An encoding of text, which the C library converts. Every file that people write is read through this type.
public struct TextEncoding: Hashable, Sendable {
    public static let utf8 = TextEncoding(name: "UTF-8")
    public static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

    private static let saveHint = "save the file as UTF-8"
    /// The mark of UTF-32LE begins with that of UTF-16LE.
    private static let marks: KeyValuePairs<String, [UInt8]> = [
        "UTF-8": byteOrderMark, "UTF-32LE": [0xFF, 0xFE, 0, 0], "UTF-32BE": [0, 0, 0xFE, 0xFF],
        "UTF-16LE": [0xFF, 0xFE], "UTF-16BE": [0xFE, 0xFF],
    ]
    /// Text with one of these labels is usually in a superset, and browsers read it that way.
    private static let supersets: KeyValuePairs<String, [String]> = [
        "UTF-8": ["utf-8", "utf8", "us-ascii", "ascii"],
        "windows-1252": ["iso-8859-1", "iso8859-1", "latin1", "latin-1"],
        "windows-1254": ["iso-8859-9", "latin5"], "windows-874": ["iso-8859-11", "tis-620"],
        "CP932": ["shift_jis", "shift-jis", "sjis", "x-sjis"], "EUC-JP-MS": ["euc-jp", "x-euc-jp"],
        "GB18030": ["gb2312", "gbk", "x-gbk"], "CP949": ["euc-kr", "ks_c_5601-1987", "windows-949"],
        "ISO-8859-8": ["iso-8859-8-i"],
    ]

    package let name: String

    private init(name: String) { self.name = name }

    package init(named label: String) throws(MeshError) {
        self.name = Self.supersets.first { $0.value.contains(label.lowercased()) }?.key ?? label
        _ = try self.convert([])
    }

    /// The encoding that the parameter `charset` of a media type names. Nil if there is none, or it is not known.
    package init?(ofMediaType type: String) {
        let words = type.lowercased().split { " ;,=\"'".contains($0) }
        guard let label = words.drop(while: { $0 != "charset" }).dropFirst().first else { return nil }
        try? self.init(named: String(label))
    }

    /// The byte order mark with which the bytes begin, and the encoding that it stands for.
    package static func mark(of bytes: [UInt8]) -> (encoding: TextEncoding, bytes: [UInt8])? {
        self.marks.first { bytes.starts(with: $0.value) }.map { (TextEncoding(name: $0.key), $0.value) }
    }

    /// The text of a file, in the encoding of its byte order mark, or else the named one, or else UTF-8.
    ///
    /// - Parameter isWhole: otherwise the last character may be cut, and is left out.
    public static func decode(_ bytes: [UInt8], as named: TextEncoding? = nil, isWhole: Bool = true) throws(MeshError)
        -> String
    {
        let mark = self.mark(of: bytes)
        let encoding = mark?.encoding ?? named ?? .utf8
        let body = Array(bytes.dropFirst(mark?.bytes.count ?? 0))
        let (utf8, unread) = encoding == .utf8 && isWhole ? (body, 0) : try encoding.convert(body)
        let isRead = unread <= (isWhole ? 0 : 3)
        if isRead, !utf8.contains(0), let text = String(validating: utf8, as: UTF8.self) { return text }
        let lines = utf8.split(separator: 0x0A, omittingEmptySubsequences: false)
        let index =
            lines.firstIndex { $0.contains(0) || String(validating: $0, as: UTF8.self) == nil } ?? lines.count - 1
        throw MeshError(
            .invalidArgument,
            "line \(index + 1) is not " + (lines[index].contains(0) ? "text in " : "") + encoding.name,
            hint: self.saveHint)
    }

    /// Extends the hint of an error of `decode` for a caller that takes an encoding. Other hints stay as they are.
    package static func hint(_ hint: String, orUse option: String) -> String {
        hint.hasPrefix(self.saveHint)
            ? "\(self.saveHint), or name its encoding, such as windows-1252, with \(option)" : hint
    }

    /// Removes the complete characters from `bytes`, and returns them as UTF-8. UTF-8 itself is passed on unchecked.
    ///
    /// - Parameter isLossy: U+FFFD stands for what is not valid. Otherwise that stays in `bytes`, with all that follows.
    package func takeUTF8(from bytes: inout [UInt8], isLossy: Bool) throws(MeshError) -> [UInt8] {
        guard self != .utf8 else { return exchange(&bytes, with: []) }
        let (utf8, unread) = try self.convert(bytes, isLossy: isLossy)
        bytes = Array(bytes.suffix(unread))
        return utf8
    }

    /// Nil if this encoding lacks one of the characters.
    package func encode(_ utf8: [UInt8]) -> [UInt8]? {
        guard self != .utf8 else { return utf8 }
        // iconv writes a similar character in place of some, and does not report that.
        let bytes = try? Self.utf8.convert(utf8, to: self).bytes
        return (try? self.convert(bytes ?? []).bytes) == utf8 ? bytes : nil
    }

    /// Stops before a character that is cut or not valid.
    private func convert(_ bytes: [UInt8], to target: TextEncoding = .utf8, isLossy: Bool = false) throws(MeshError)
        -> (bytes: [UInt8], unread: Int)
    {
        // After a slash, iconv takes options that drop characters. Without a name, it takes the locale's encoding.
        let name = self.name.isEmpty || self.name.contains("/") ? "none" : self.name
        // The descriptor is closed here, and the pointers stay within their arrays and last for one call.
        guard let converter = unsafe iconv_open(target.name, name), Int(bitPattern: converter) != -1 else {
            throw MeshError(
                .invalidArgument, "the encoding '\(printable(String(self.name.prefix(40))))' is not known",
                hint: "write a name from 'iconv -l', such as windows-1252, or install glibc's gconv modules")
        }
        defer { unsafe iconv_close(converter) }
        let unitBytes = self.name.hasPrefix("UTF-32") ? 4 : self.name.hasPrefix("UTF-16") ? 2 : 1
        var (input, unread) = (bytes, bytes.count)
        var piece = [UInt8](repeating: 0, count: 16 << 10)
        var output: [UInt8] = []
        var isEnding = false
        while true {
            var room = piece.count
            let failure = unsafe input.withUnsafeMutableBytes { source in
                unsafe piece.withUnsafeMutableBytes { buffer in
                    var from = unsafe source.baseAddress?.assumingMemoryBound(to: CChar.self)
                        .advanced(by: source.count - unread)
                    var to = unsafe buffer.baseAddress?.assumingMemoryBound(to: CChar.self)
                    // Without input, iconv writes a letter that has waited for a possible accent.
                    if isEnding { unsafe from = nil }
                    return unsafe iconv(converter, &from, &unread, &to, &room) == -1 ? errno : 0
                }
            }
            output += piece.dropLast(room)
            if isEnding { return (output, unread) }
            if failure == EILSEQ, isLossy {
                output += "\u{FFFD}".utf8
                unread -= min(unread, unitBytes)
            } else {
                isEnding = failure != E2BIG
            }
        }
    }
}
