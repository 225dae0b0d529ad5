public import MeshCore

/// The encodings in which editors and shells save text. Every file that people write is read through this type.
public enum TextEncoding: Hashable, Sendable {
    case utf8
    /// UTF-16 has units of 2 bytes, UTF-32 of 4.
    case wide(unitBytes: Int, isBigEndian: Bool)

    public static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

    /// Detects the encoding by the byte order mark, or by the zero bytes of two ASCII characters (YAML 1.2, 5.2).
    public init(detecting bytes: [UInt8]) {
        let shape = bytes.prefix(4).map { $0 == 0 ? 0 : $0 < 0x7F && ($0 >= 0x20 || 9...13 ~= $0) ? 1 : 2 }
        self =
            if bytes.starts(with: [0xFF, 0xFE, 0, 0]) {
                .wide(unitBytes: 4, isBigEndian: false)
            } else if bytes.starts(with: [0, 0, 0xFE, 0xFF]) {
                .wide(unitBytes: 4, isBigEndian: true)
            } else if bytes.starts(with: [0xFF, 0xFE]) || shape == [1, 0, 1, 0] {
                .wide(unitBytes: 2, isBigEndian: false)
            } else if bytes.starts(with: [0xFE, 0xFF]) || shape == [0, 1, 0, 1] {
                .wide(unitBytes: 2, isBigEndian: true)
            } else {
                .utf8
            }
    }

    /// The text of a whole file, without its byte order mark.
    public static func decode(_ bytes: [UInt8]) throws(MeshError) -> String {
        var rest = bytes
        let utf8 = try TextEncoding(detecting: bytes).takeUTF8(from: &rest, isAtEnd: true)
        let start = utf8.starts(with: self.byteOrderMark) ? self.byteOrderMark.count : 0
        if let text = String(validating: utf8[start...], as: UTF8.self) { return text }
        let lines = utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        let line = lines.firstIndex { String(validating: $0, as: UTF8.self) == nil } ?? 0
        throw MeshError(.invalidArgument, "line \(line + 1) is not UTF-8", hint: "save the file as UTF-8")
    }

    /// Removes the complete characters from `bytes`, and returns them as UTF-8. UTF-8 itself is passed on unchecked.
    public func takeUTF8(from bytes: inout [UInt8], isAtEnd: Bool) throws(MeshError) -> [UInt8] {
        guard case .wide(let size, let isBigEndian) = self else {
            defer { bytes = [] }
            return bytes
        }
        var units: [UInt32] = []
        for start in stride(from: 0, through: bytes.count - size, by: size) {
            var unit: UInt32 = 0
            for index in 0..<size { unit = unit << 8 | UInt32(bytes[start + (isBigEndian ? index : size - 1 - index)]) }
            units.append(unit)
        }
        // The other half of this surrogate pair is still to come.
        if let last = units.last, 0xD800..<0xDC00 ~= last { units.removeLast() }
        bytes.removeFirst(units.count * size)
        let text =
            size == 2
            ? String(validating: units.map { UInt16($0) }, as: UTF16.self) : String(validating: units, as: UTF32.self)
        guard let text, bytes.isEmpty || !isAtEnd else {
            throw MeshError(
                .invalidArgument, "the text begins as UTF-\(size * 8), but is not valid in that encoding",
                hint: "save the file as UTF-8")
        }
        return Array(text.utf8)
    }
}
