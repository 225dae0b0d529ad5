import Foundation
import MeshCore
import MeshRaft
import MeshStorage
import Testing

@Suite("Reclaiming space") struct ReclaimTests {
    private static let group = GroupID(3)

    private func reclaim(_ storage: RocksStorage, isQuiet: Bool = true, freeBytes: Int = .max) async -> Bool {
        await withCheckedContinuation { continuation in
            storage.reclaimSpace(isQuiet: isQuiet, freeBytes: freeBytes) { continuation.resume(returning: $0) }
        }
    }

    private func mebibytes(in directory: String) throws -> Int {
        let sizes = try FileManager.default.contentsOfDirectory(atPath: directory).map { name in
            (try? FileManager.default.attributesOfItem(atPath: directory + "/" + name))?[.size] as? Int ?? 0
        }
        return sizes.reduce(0, +) >> 20
    }

    private func key(_ number: Int) -> [UInt8] { [1, UInt8(number >> 8), UInt8(number & 0xFF), 0] }

    /// 20 MiB that do not compress, in the state and again in the log, which is then dropped.
    private func fill(_ storage: RocksStorage, values count: Int) async throws {
        var random = RandomSource(seed: 1)
        var noise = WireWriter()
        for _ in 0..<1 << 14 { noise.write(random.next()) }
        let payload = Array([[UInt8]](repeating: noise.bytes, count: 8).joined())
        let size = (20 << 20) / count
        _ = try await storage.recover()
        await storage.perform(Self.group, .create(.fresh(Self.group)))
        for index in 1...20 as ClosedRange<LogIndex> {
            await storage.perform(Self.group, write(index, [entry(index, payload)]))
        }
        let puts = (0..<count).map { number -> StateBatch.Change in
            let start = number * size % (noise.bytes.count - size + 1)
            return .put(key: self.key(number), value: Array(noise.bytes[start..<start + size]))
        }
        await storage.perform(Self.group, apply(20, puts), .dropLog(through: 20))
    }

    @Test(
        "leaves only what is live, also of more deletions than are sampled, and a kill then loses nothing",
        arguments: [160, 10_240])
    func deleted(values: Int) async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: thisNode)
            defer { storage.close() }
            try await self.fill(storage, values: values)
            #expect(await self.reclaim(storage, isQuiet: false) == false)
            #expect(await self.reclaim(storage))
            #expect(try 19...21 ~= self.mebibytes(in: directory + "/db"), "the log and the journal are gone")
            #expect(await self.reclaim(storage) == false)

            let deletes = (0..<values).filter { $0 % 10 != 0 }.map { StateBatch.Change.delete(key: self.key($0)) }
            await storage.perform(Self.group, write(21, [entry(21)]), apply(21, deletes))
            #expect(await self.reclaim(storage, freeBytes: 0) == false)
            #expect(await self.reclaim(storage))
            #expect(try self.mebibytes(in: directory + "/db") == 2)

            await storage.perform(Self.group, write(22, [entry(22)]))
            try copyAsKilled(directory + "/db", to: directory + "/copy")
            let survivor = try RocksStorage(directory: directory + "/copy", node: thisNode)
            defer { survivor.close() }
            let replica = try #require(await survivor.recover().first?.replica)
            #expect(replica.applied == 21)
            #expect(replica.lost == nil)
            #expect(await survivor.load(Self.group, 21...22) == [entry(21), entry(22)])
            #expect(await survivor.state(Self.group)?.count == values / 10)
        }
    }

    @Test("works in ranges that fit the reserve, and remembers what is dead across a restart")
    func ranges() async throws {
        try await withDirectory { directory in
            let (path, reserve) = (directory + "/db", 12 << 20)
            let first = try RocksStorage(directory: path, node: thisNode, reserve: reserve)
            try await self.fill(first, values: 160)
            #expect(
                await withCheckedContinuation { done in first.purge(freeBytes: .max) { done.resume(returning: $0) } })
            let deletes = stride(from: 0, to: 160, by: 2).map { StateBatch.Change.delete(key: self.key($0)) }
            await first.perform(Self.group, write(21, [entry(21)]), apply(21, deletes))
            #expect(await self.reclaim(first, freeBytes: 0) == false)
            first.close()

            let second = try RocksStorage(directory: path, node: thisNode, reserve: reserve)
            defer { second.close() }
            _ = try await second.recover()
            #expect(1...reserve / 2 ~= second.surveyCompactions())
            #expect(await self.reclaim(second))
            #expect(try self.mebibytes(in: path) == 10)
            #expect(await second.state(Self.group)?.count == 80)
        }
    }

    @Test("empties the journal with little room, unless entries that are still needed would not fit")
    func littleRoom() async throws {
        try await withDirectory { directory in
            let path = directory + "/db"
            let storage = try RocksStorage(directory: path, node: thisNode)
            defer { storage.close() }
            _ = try await storage.recover()
            await storage.perform(Self.group, .create(.fresh(Self.group)))
            let payload = [UInt8](repeating: 7, count: 1 << 20)
            for index in 1...20 as ClosedRange<LogIndex> {
                await storage.perform(Self.group, write(index, [entry(index, payload)]))
            }
            #expect(await self.reclaim(storage, freeBytes: 12 << 20) == false)
            #expect(await storage.load(Self.group, 20...20) == [entry(20, payload)])

            await storage.perform(Self.group, apply(19, []), .dropLog(through: 19))
            #expect(await self.reclaim(storage, freeBytes: 12 << 20))
            #expect(try self.mebibytes(in: path) == 1)
            #expect(await storage.load(Self.group, 20...20) == [entry(20, payload)])
        }
    }

    @Test("does not rewrite the tables for a small gain")
    func little() async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/db", node: thisNode)
            defer { storage.close() }
            try await self.fill(storage, values: 160)
            #expect(await self.reclaim(storage))
            await storage.perform(Self.group, write(21, [entry(21)]), apply(21, [.deletePrefix([1, 0, 5])]))
            #expect(await self.reclaim(storage) == false)
        }
    }
}
