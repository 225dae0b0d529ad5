import Foundation
import MeshCore
import MeshRaft
import MeshStorage
import Testing

private let node = NodeID(high: 1, low: 2)

@Suite struct JournalTests {
    /// Writes values of a kilobyte under the numbers from `first` on, one by one.
    private func write(_ numbers: Range<UInt32>, to storage: RocksStorage) async {
        for number in numbers {
            var writer = WireWriter()
            writer.write(number)
            var batch = StorageBatch()
            batch.put(writer.bytes, [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: 1000))
            await storage.commit(batch)
        }
    }

    @Test("its files are used again and again, and a kill at any time leaves everything") func usedAgain() async throws
    {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: node, repeatedBytesMax: 50_000)
            for round in 0..<8 as Range<UInt32> {
                await self.write(round * 250..<(round + 1) * 250, to: storage)
                try copyAsKilled(directory + "/db", to: directory + "/copy")
                let survivor = try RocksStorage(directory: directory + "/copy", node: node, repeatedBytesMax: 50_000)
                let found = try await survivor.scan(StorageRange(prefix: [0]))
                #expect(found.count == Int(round + 1) * 250)
                #expect(found.allSatisfy { $0.value.first == $0.key.last })
                survivor.close()
            }
            // Two megabytes went through it in records of 4 KiB, and it may have 200 kB, or as much as comes during a flush.
            let names = try FileManager.default.contentsOfDirectory(atPath: directory + "/db")
            #expect(names.count { $0.hasPrefix("journal-") } < 150)
        }
    }

    @Test("entries that stay in a log do not stay in it, also if one alone is longer than it may be") func entriesStay()
        async throws
    {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: node, repeatedBytesMax: 50_000)
            _ = try await storage.recover()
            let group = GroupID(3)
            await storage.perform(group, .create(.fresh(group)))
            for index in 1...1_000 as ClosedRange<LogIndex> {
                let payload = [UInt8](
                    repeating: UInt8(truncatingIfNeeded: index), count: index % 50 == 0 ? 300_000 : 1_000)
                await storage.perform(group, MeshStorageTests.write(index, [entry(index, payload)]))
            }
            #expect(await storage.load(group, 1...1)?.first?.payload.count == 1_000)
            #expect(await storage.load(group, 1_000...1_000)?.first?.payload.count == 300_000)
            // Ten megabytes.
            let names = try FileManager.default.contentsOfDirectory(atPath: directory + "/db")
            #expect(names.count { $0.hasPrefix("journal-") } < 50)
            storage.close()
        }
    }

    @Test("a segment that is missing before others is refused, and the last one is not missed") func missing()
        async throws
    {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: node, repeatedBytesMax: 1_000_000)
            await self.write(0..<400, to: storage)
            try copyAsKilled(directory + "/db", to: directory + "/copy")
            let files = try JournalFile.all(in: directory + "/copy")
            #expect(files.count >= 3)
            let last = try #require(files.last)
            try FileManager.default.removeItem(atPath: last.path)
            let survivor = try RocksStorage(directory: directory + "/copy", node: node)
            #expect(
                try await survivor.scan(StorageRange(prefix: [0])).count
                    == files.dropLast().reduce(0) { $0 + $1.records.count })
            survivor.close()
            try copyAsKilled(directory + "/db", to: directory + "/copy")
            try FileManager.default.removeItem(atPath: files[files.count - 2].path)
            let error = #expect(throws: StorageError.self) {
                try RocksStorage(directory: directory + "/copy", node: node)
            }
            #expect(error?.code == .corrupt)
            #expect(
                error.map { "\($0)" }?.contains("which is not the last, is corrupt or missing") == true)
        }
    }

    @Test("a segment that a crash left half begun again is none", arguments: [true, false])
    func halfBegun(hasHeader: Bool) async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: node, repeatedBytesMax: 50_000)
            var count: UInt32 = 1_000
            await self.write(0..<count, to: storage)
            // A segment is free only from the end of a flush, which runs in the background, until it is used again.
            var found: (file: JournalFile, next: UInt64)?
            while found == nil, count < 2_000 {
                await self.write(count..<count + 1, to: storage)
                count += 1
                try copyAsKilled(directory + "/db", to: directory + "/copy")
                let last = try #require(try JournalFile.newest(in: directory + "/copy").records.last)
                found = try JournalFile.all(in: directory + "/copy")
                    .first { $0.records.last.map { $0.number < last.needed } == true }
                    .map { ($0, last.number + 1) }
            }
            let (file, next) = try #require(found)
            var free = file
            if hasHeader {
                free.begin(first: next)
            } else {
                free.bytes.replaceSubrange(4096..<4200, with: [UInt8](repeating: 7, count: 104))
            }
            try free.save()
            let survivor = try RocksStorage(directory: directory + "/copy", node: node)
            #expect(try await survivor.scan(StorageRange(prefix: [0])).count == Int(count))
        }
    }

    @Test("a header that is not what was written is damage", arguments: [3, 15]) func header(place: Int) async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: node)
            await self.write(0..<9, to: storage)
            try copyAsKilled(directory + "/db", to: directory + "/copy")
            var file = try JournalFile.newest(in: directory + "/copy")
            file.bytes[place] ^= 1
            try file.save()
            let error = #expect(throws: StorageError.self) {
                try RocksStorage(directory: directory + "/copy", node: node)
            }
            #expect(error?.code == .corrupt)
        }
    }

    @Test("after an orderly end a start needs nothing of it") func closed() async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: node)
            _ = try await storage.recover()
            await self.write(0..<20, to: storage)
            storage.close()
            for file in try JournalFile.all(in: directory + "/db") {
                #expect(file.records.last?.changes.isEmpty == true)
                try FileManager.default.removeItem(atPath: file.path)
            }
            let again = try RocksStorage(directory: directory + "/db", node: node)
            #expect(try await again.scan(StorageRange(prefix: [0])).count == 20)
        }
    }

    @Test("a segment of a newer version is refused") func newer() async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory, node: node)
            await self.write(0..<1, to: storage)
            storage.close()
            var file = try JournalFile.newest(in: directory)
            file.bytes[11] = 2
            var hash = WireWriter()
            hash.write(xxHash64(Array(file.bytes[..<28]).raw))
            file.bytes.replaceSubrange(28..<36, with: hash.bytes)
            try file.save()
            let error = #expect(throws: StorageError.self) { try RocksStorage(directory: directory, node: node) }
            #expect(error?.code == .newerFormat)
        }
    }
}
