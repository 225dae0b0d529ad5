internal import MeshCore

/// How the journal lies on the disk: segments named `journal-0`, `journal-1` and so on, each a header and records, all of
/// which begin at a block.
///
///     segment  magic u64, version u32, life u64, number of its first record u64, hash u64 of what is before
///     record   hash u64 of the rest of this header, number u64, needed u64, bytes u64, hash u64 of the changes; the changes
///
/// `life` is drawn whenever a segment is begun, again or for the first time, and is the seed of the hashes in it. So neither what
/// an earlier life left there, nor a message that looks like a record, is taken for one. Records are counted through all
/// segments without a gap; `needed` is the first that a start needs.
enum JournalFormat {
    static let version: UInt32 = 1
    static let magic: UInt64 = 0x6D65_7368_6A72_6E6C  // "meshjrnl"
    static let blockBytes = 4096

    static func path(of slot: Int, in directory: String) -> String { "\(directory)/journal-\(slot)" }

    /// Which segment a file is; nil if it is none.
    static func slot(of name: String) -> Int? {
        name.hasPrefix("journal-") ? Int(name.dropFirst("journal-".count)) : nil
    }

    /// Up to the next block.
    static func rounded(_ count: Int) -> Int { (count + self.blockBytes - 1) / self.blockBytes * self.blockBytes }
}

struct SegmentHeader: Sendable {
    private static let byteCount = 8 + 4 + 8 + 8 + 8

    var life: UInt64
    var first: UInt64

    var bytes: [UInt8] {
        var writer = WireWriter()
        writer.write(JournalFormat.magic)
        writer.write(JournalFormat.version)
        writer.write(self.life)
        writer.write(self.first)
        writer.write(xxHash64(writer.bytes.raw))
        return writer.bytes
    }

    /// Nil of a file that is new, or whose first write was torn. A header is too short to be torn itself.
    static func read(_ bytes: RawSpan) throws(WireError) -> SegmentHeader? {
        guard bytes.byteCount >= Self.byteCount else { return nil }
        var reader = WireReader(bytes)
        let magic: UInt64 = try reader.read()
        guard magic != 0 else { return nil }
        guard magic == JournalFormat.magic else { throw WireError(.unknownKind, at: 0) }
        let version: UInt32 = try reader.read()
        let header = SegmentHeader(life: try reader.read(), first: try reader.read())
        guard try reader.read() == xxHash64(bytes.extracting(0..<Self.byteCount - 8)) else {
            throw WireError(.invalidValue, at: Self.byteCount - 8)
        }
        guard version == JournalFormat.version else { throw WireError(.unsupportedVersion, at: 8) }
        return header
    }
}

struct RecordHeader: Sendable {
    static let byteCount = 5 * 8

    var number: UInt64
    var needed: UInt64
    var changesBytes: Int
    var changesHash: UInt64

    init(_ number: UInt64, needed: UInt64, _ changes: RawSpan, life: UInt64) {
        self.number = number
        self.needed = needed
        self.changesBytes = changes.byteCount
        self.changesHash = xxHash64(changes, seed: life)
    }

    /// Nil if no whole record of this life is at the beginning of these bytes.
    init?(reading bytes: RawSpan, life: UInt64) {
        var reader = WireReader(bytes)
        guard let hash = try? reader.read(UInt64.self), let number = try? reader.read(UInt64.self),
            let needed = try? reader.read(UInt64.self), let count = try? reader.read(UInt64.self),
            let changesHash = try? reader.read(UInt64.self),
            hash == xxHash64(bytes.extracting(8..<Self.byteCount), seed: life),
            count <= UInt64(reader.remaining)
        else { return nil }
        self.init(number, needed: needed, bytes.extracting(Self.byteCount..<Self.byteCount + Int(count)), life: life)
        guard self.changesHash == changesHash else { return nil }
    }

    /// In whole blocks, with its changes.
    var blocksBytes: Int { JournalFormat.rounded(Self.byteCount + self.changesBytes) }

    func bytes(life: UInt64) -> [UInt8] {
        var rest = WireWriter(capacity: Self.byteCount)
        rest.write(self.number)
        rest.write(self.needed)
        rest.write(UInt64(self.changesBytes))
        rest.write(self.changesHash)
        var writer = WireWriter(capacity: Self.byteCount)
        writer.write(xxHash64(rest.bytes.raw, seed: life))
        writer.bytes += rest.bytes
        return writer.bytes
    }
}
