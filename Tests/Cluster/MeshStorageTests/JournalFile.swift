import Foundation
import MeshCore
import MeshStorage

/// A segment of the journal, read as docs/internals/storage.md describes it, to be damaged on purpose.
struct JournalFile {
    struct NotFound: Error {}

    struct Record {
        var number: UInt64
        var needed: UInt64
        var start: Int
        var changes: Range<Int>
    }

    let path: String
    var bytes: [UInt8]
    private(set) var records: [Record] = []
    private let life: UInt64
    private let first: UInt64

    init(_ path: String) throws {
        self.path = path
        self.bytes = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
        guard self.bytes.count >= 4096 else { throw NotFound() }
        (self.life, self.first) = (Self.number(self.bytes, 12), Self.number(self.bytes, 20))
        var start = 4096
        while start + 40 <= self.bytes.count, Self.number(self.bytes, start) == self.headerHash(start) {
            let changes = start + 40..<start + 40 + Int(Self.number(self.bytes, start + 24))
            self.records.append(
                Record(
                    number: Self.number(self.bytes, start + 8), needed: Self.number(self.bytes, start + 16),
                    start: start,
                    changes: changes))
            start = (changes.upperBound + 4095) / 4096 * 4096
        }
    }

    static func all(in directory: String) throws -> [JournalFile] {
        try FileManager.default.contentsOfDirectory(atPath: directory).filter { $0.hasPrefix("journal-") }
            .map { try JournalFile(directory + "/" + $0) }.sorted { $0.first < $1.first }
    }

    /// The one that was written last.
    static func newest(in directory: String) throws -> JournalFile {
        guard let last = try self.all(in: directory).last(where: { !$0.records.isEmpty }) else { throw NotFound() }
        return last
    }

    func save() throws { try Data(self.bytes).write(to: URL(fileURLWithPath: self.path)) }

    /// Changes a byte in the changes of the record that is so many before the last.
    mutating func damage(_ before: Int = 0) throws {
        self.bytes[self.records[self.records.count - 1 - before].changes.lowerBound] ^= 0x5a
        try self.save()
    }

    /// The header as it is written when the segment is begun again.
    mutating func begin(first: UInt64) {
        self.set(12, self.life &+ 1)
        self.set(20, first)
        self.set(28, xxHash64(Array(self.bytes[..<28]).raw))
    }

    /// Replaces every occurrence of `old` by `new`, of the same length, and puts the hashes right again: bytes that came from
    /// the wrong place, or changed in memory, look like this.
    static func forge(_ old: [UInt8], by new: [UInt8], in directory: String) throws {
        precondition(old.count == new.count)
        var file = try self.newest(in: directory)
        var count = 0
        for record in file.records {
            while let place = file.bytes[record.changes].firstRange(of: old)?.lowerBound {
                file.bytes.replaceSubrange(place..<place + old.count, with: new)
                count += 1
            }
            file.set(record.start + 32, xxHash64(Array(file.bytes[record.changes]).raw, seed: file.life))
            file.set(record.start, file.headerHash(record.start))
        }
        guard count > 0 else { throw NotFound() }
        try file.save()
    }

    private func headerHash(_ start: Int) -> UInt64 {
        xxHash64(Array(self.bytes[start + 8..<start + 40]).raw, seed: self.life)
    }

    private static func number(_ bytes: [UInt8], _ place: Int) -> UInt64 {
        bytes[place..<place + 8].reduce(0) { $0 << 8 | UInt64($1) }
    }

    private mutating func set(_ place: Int, _ number: UInt64) {
        for byte in 0..<8 { self.bytes[place + byte] = UInt8(truncatingIfNeeded: number >> (56 - 8 * UInt64(byte))) }
    }
}
