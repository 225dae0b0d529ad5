internal import CZlib

/// Git's form of a patch that has a file's whole new content: a zlib stream, in lines of base 85.
enum BinaryPatch {
    private static let digits = Array(
        "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz!#$%&()*+-;<=>?@^_`{|}~".utf8)
    /// A line begins with the letter for its number of bytes, from 1 to 52.
    private static let lengths = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)

    static func text(giving bytes: [UInt8]) -> String {
        let stream = Self.zlibStream(of: bytes)
        var text = Array("GIT binary patch\nliteral \(bytes.count)\n".utf8)
        text.reserveCapacity(text.count + stream.count * 13 / 10)
        for start in stride(from: 0, to: stream.count, by: Self.lengths.count) {
            let end = min(stream.count, start + Self.lengths.count)
            text.append(Self.lengths[end - start - 1])
            for group in stride(from: start, to: end, by: 4) {
                var value: UInt32 = 0
                for index in group..<group + 4 { value = value << 8 | UInt32(index < end ? stream[index] : 0) }
                var unit: UInt32 = 85 * 85 * 85 * 85
                while unit > 0 {
                    text.append(Self.digits[Int(value / unit % 85)])
                    unit /= 85
                }
            }
            text.append(0x0A)
        }
        text.append(0x0A)
        return String(decoding: text, as: UTF8.self)
    }

    private static func zlibStream(of bytes: [UInt8]) -> [UInt8] {
        var count = compressBound(UInt(bytes.count))
        var stream = [UInt8](repeating: 0, count: Int(count))
        // The pointers last for the call, and the stream has room for the worst case.
        let status = unsafe compress2(&stream, &count, bytes, UInt(bytes.count), Z_BEST_SPEED)
        precondition(status == Z_OK, "zlib failed with \(status)")
        return Array(stream[..<Int(count)])
    }
}
