/// Removes stored secrets from the response of a server that was sent them, also if it has shortened or escaped them.
///
/// Parts are found in fixed blocks. If any run of characters counted, a caller who knows how a key begins could have
/// guesses echoed, and learn one more character from each that is replaced.
package struct EchoFilter: Sendable {
    /// More than what the end of a text that was cut can show of a secret.
    package static let tailBytes = 128

    /// Finds only whole secrets.
    package let whole: Redactor
    private let inResults: Redactor
    private let inErrors: Redactor

    package init(_ values: [String]) {
        let secrets = Set(values + values.flatMap(Credentials.parts))
        let plain = secrets.map { Self.unescaped(Array($0.utf8)).bytes }
        let encoded = secrets.flatMap { secret -> [[UInt8]] in
            let hexadecimal = secret.utf8.flatMap { Array(String($0, radix: 16).utf8) }
            return (Redactor.base64(of: Array(secret.utf8)) + [hexadecimal]).flatMap {
                Self.blocks(of: Self.unescaped($0).bytes, width: 32, step: 32)
            }
        }
        self.whole = Redactor(secrets)
        self.inResults = Redactor(patterns: encoded + plain.flatMap { Self.blocks(of: $0, width: 16, step: 8) })
        self.inErrors = Redactor(patterns: encoded + plain.flatMap { Self.blocks(of: $0, width: 8, step: 8) })
    }

    /// Errors quote keys shortened, so in them smaller parts are replaced.
    package func redact(_ bytes: [UInt8], isError: Bool = false) -> [UInt8] {
        let bytes = self.whole.redact(bytes)
        let (plain, starts) = Self.unescaped(bytes)
        let found = (isError ? self.inErrors : self.inResults).matches(in: plain)
        return Redactor.replacing(found.map { Int(starts[$0.lowerBound])..<Int(starts[$0.upperBound]) }, in: bytes)
    }

    private static func blocks(of text: [UInt8], width: Int, step: Int) -> [[UInt8]] {
        guard text.count >= Credentials.bytesMin else { return [] }
        return stride(from: 0, through: text.count - width, by: step).map { Array(text[$0..<$0 + width]) }
            + [Array(text.suffix(width))]
    }

    /// In lower case, and without the escapes of JSON and URLs. `starts` has the place of each byte, and the end.
    private static func unescaped(_ bytes: [UInt8]) -> (bytes: [UInt8], starts: [Int32]) {
        func code(at start: Int, digits: Int) -> UInt8? {
            guard start + digits <= bytes.count else { return nil }
            return UInt8(String(decoding: bytes[start..<start + digits], as: UTF8.self), radix: 16)
        }
        var plain = [UInt8]()
        var starts = [Int32(0)]
        var index = 0
        while index < bytes.count {
            var byte = bytes[index]
            var length = 1
            if byte == UInt8(ascii: "u"), index > starts[plain.count], let escaped = code(at: index + 1, digits: 4) {
                byte = escaped
                length = 5
            } else if byte == UInt8(ascii: "%"), let escaped = code(at: index + 1, digits: 2) {
                byte = escaped
                length = 3
            }
            index += length
            guard byte != UInt8(ascii: "\\") else { continue }
            plain.append(0x41...0x5A ~= byte ? byte | 0x20 : byte)
            starts.append(Int32(index))
        }
        return (plain, starts)
    }
}
