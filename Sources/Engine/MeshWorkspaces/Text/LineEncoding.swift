/// The encoding of one line of a file's body; see `TextFormat`.
enum LineEncoding {
    case utf8
    /// Every byte has a character of its own, so a file in another legacy encoding also keeps its bytes.
    case windows1252

    /// The bytes from 0x80 to 0x9F, with control characters for the five that are unassigned. The others are Latin-1.
    private static let windows = Array("€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8D}Ž\u{8F}\u{90}‘’“”•–—˜™š›œ\u{9D}žŸ".unicodeScalars)

    /// Nil for ASCII.
    init?(of bytes: ArraySlice<UInt8>) {
        guard bytes.contains(where: { $0 >= 0x80 }) else { return nil }
        self = String(validating: bytes, as: UTF8.self) == nil ? .windows1252 : .utf8
    }

    /// Returns UTF-8.
    func decode(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard self == .windows1252 else { return bytes }
        var text: ArraySlice<UInt8> = []
        for byte in bytes { text.append(contentsOf: Self.scalar(of: byte).utf8) }
        return text
    }

    func lengthInUTF8(of byte: UInt8) -> Int { self == .utf8 ? 1 : Self.scalar(of: byte).utf8.count }

    /// Takes UTF-8. Nil if the encoding lacks one of the characters.
    func encode(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard self == .windows1252 else { return text }
        var bytes: ArraySlice<UInt8> = []
        for scalar in String(decoding: text, as: UTF8.self).unicodeScalars {
            if scalar.isASCII || 0xA0...0xFF ~= scalar.value {
                bytes.append(UInt8(scalar.value))
            } else if let index = Self.windows.firstIndex(of: scalar) {
                bytes.append(0x80 + UInt8(index))
            } else {
                return nil
            }
        }
        return bytes
    }

    private static func scalar(of byte: UInt8) -> Unicode.Scalar {
        0x80..<0xA0 ~= byte ? Self.windows[Int(byte - 0x80)] : Unicode.Scalar(byte)
    }
}
