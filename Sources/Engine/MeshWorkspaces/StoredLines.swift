internal import CLZ4

/// The stored form of a part of a manifest: the length of its text in four bytes, and the text as an LZ4 block.
///
/// `unsafe`: LZ4 uses the buffers only during a call, and is told their lengths.
enum StoredLines {
    private static let textBytesMax = 256 << 20

    /// Sorted, since similar lines then compress better.
    static func encode(_ lines: [String]) -> [UInt8] {
        let text = lines.sorted().joined(separator: "\n")
        let count = Int32(text.utf8.count)
        var block = [CChar](repeating: 0, count: Int(LZ4_compressBound(count)))
        let size = unsafe LZ4_compress_default(text, &block, count, Int32(block.count))
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: count >> $0) }
            + block.prefix(Int(size)).map(UInt8.init(bitPattern:))
    }

    static func decode(_ bytes: [UInt8]) throws -> [Substring.UTF8View] {
        let count = bytes.prefix(4).reduce(0) { $0 << 8 | Int($1) }
        let block = bytes.dropFirst(4).map(CChar.init(bitPattern:))
        guard count <= Self.textBytesMax else { throw DamagedSnapshot() }
        var text = [CChar](repeating: 0, count: count)
        guard unsafe LZ4_decompress_safe(block, &text, Int32(block.count), Int32(count)) == count else {
            throw DamagedSnapshot()
        }
        return String(decoding: text.map(UInt8.init(bitPattern:)), as: UTF8.self)[...].utf8.split(separator: 0x0A)
    }
}
