/// Git's form of a patch that has a file's whole new content: a zlib stream, in lines of base 85.
enum BinaryPatch {
    private static let digits = Array(
        "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz!#$%&()*+-;<=>?@^_`{|}~".utf8)
    /// A line begins with the letter for its number of bytes, from 1 to 52.
    private static let lengths = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)
    private static let blockBytesMax = 0xFFFF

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

    /// RFC 1950, with the uncompressed blocks of RFC 1951. Most binary files are compressed already.
    private static func zlibStream(of bytes: [UInt8]) -> [UInt8] {
        var stream: [UInt8] = [0x78, 0x01]
        var sums = (low: 1, high: 0)
        for start in stride(from: 0, to: max(1, bytes.count), by: Self.blockBytesMax) {
            let block = bytes[start...].prefix(Self.blockBytesMax)
            stream.append(block.endIndex == bytes.count ? 1 : 0)
            for number in [block.count, block.count >> 8, ~block.count, ~block.count >> 8] {
                stream.append(UInt8(truncatingIfNeeded: number))
            }
            stream += block
            for byte in block {
                sums.low += Int(byte)
                sums.high += sums.low
            }
            sums = (sums.low % 65_521, sums.high % 65_521)
        }
        stream += [sums.high >> 8, sums.high, sums.low >> 8, sums.low].map { UInt8(truncatingIfNeeded: $0) }
        return stream
    }
}
