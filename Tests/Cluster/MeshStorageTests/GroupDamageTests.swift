import Foundation
import MeshCore
import MeshRaft
import MeshStorage
import Testing

private let first = GroupID(1)
private let second = GroupID(2)

/// Every way in which a disk fails its word has an outcome of its own.
@Suite struct GroupDamageTests {
    private struct Disk {
        var found: [RecoveredGroup]
        var storage: RocksStorage

        func lost(_ group: GroupID) -> LogIndex? { self.replica(group)?.lost }
        func replica(_ group: GroupID) -> RecoveredReplica? {
            self.found.compactMap(\.replica).first { $0.group == group }
        }
        func damage(_ group: GroupID) -> StorageError? {
            for case .damaged(group, let error) in self.found { return error }
            return nil
        }
    }

    private func open(_ path: String) async throws -> Disk {
        let storage = try RocksStorage(directory: path, node: thisNode)
        return Disk(found: try await storage.recover(), storage: storage)
    }

    private func refusal(_ path: String) async -> StorageError? {
        do {
            _ = try await self.open(path)
            return nil
        } catch { return error as? StorageError }
    }

    /// A disk with two groups of 20 entries each. `directory/db` is as a killed process leaves it, with the watermark that had
    /// seen all of it; `directory/early` is a copy of the database without the second group's last ten entries.
    private func make(_ directory: String) async throws {
        let storage = try RocksStorage(directory: directory + "/live", node: thisNode)
        _ = try await storage.recover()
        for group in [first, second] {
            await storage.perform(group, .create(.fresh(group)))
            await storage.perform(
                group, write(1, (1...10).map { entry(LogIndex($0), Self.payload(group, $0)) }),
                apply(5, [.put(key: [1], value: [UInt8](repeating: 0xAB, count: 3000))]))
        }
        await storage.perform(first, write(2, (11...20).map { entry(LogIndex($0), Self.payload(first, $0)) }))
        try FileManager.default.copyItem(atPath: directory + "/live", toPath: directory + "/early")
        await storage.perform(second, write(2, (11...20).map { entry(LogIndex($0), Self.payload(second, $0)) }))
        try FileManager.default.copyItem(atPath: directory + "/live", toPath: directory + "/db")
        storage.close()
        try FileManager.default.moveItem(atPath: directory + "/live.watermark", toPath: directory + "/db.watermark")
    }

    private static func payload(_ group: GroupID, _ index: Int) -> [UInt8] {
        Array("group \(group.number) entry \(index) ".utf8) + [UInt8](repeating: UInt8(index), count: 200)
    }

    private func watermark(_ directory: String, _ change: (inout [UInt8]) -> Void) throws {
        let url = URL(fileURLWithPath: directory + "/db.watermark")
        var bytes = [UInt8](try Data(contentsOf: url))
        change(&bytes)
        try Data(bytes).write(to: url)
    }

    @Test("a log that begins with the replicas of a later entry is damaged") func replicasAhead() async throws {
        try await withDirectory { directory in
            var replica = RecoveredReplica.fresh(first)
            replica.history = ReplicaHistory(.init(index: 5, replicas: replica.history.latest.replicas))
            let before = try await self.open(directory + "/db")
            await before.storage.perform(first, .create(replica))
            before.storage.close()
            let disk = try await self.open(directory + "/db")
            #expect(disk.damage(first)?.description.contains("the replicas of entry 5") == true)
            disk.storage.close()
        }
    }

    // MARK: Losses

    @Test("an older copy of the database is short where it is, and nowhere else; it does not forget that") func older()
        async throws
    {
        try await withDirectory { directory in
            try await self.make(directory)
            try FileManager.default.removeItem(atPath: directory + "/db")
            try FileManager.default.moveItem(atPath: directory + "/early", toPath: directory + "/db")
            for _ in 0..<2 {
                let disk = try await self.open(directory + "/db")
                #expect(disk.replica(first)?.log.last.index == 20)
                #expect(disk.lost(first) == nil)
                #expect(disk.replica(first)?.state.shortfall == nil)
                #expect(disk.replica(second)?.log.last.index == 10)
                #expect(disk.replica(second)?.state.shortfall == Shortfall(acknowledged: 20))
                disk.storage.close()
            }
        }
    }

    @Test("a torn record at the end of the journal is cut off, and what it had promised is known to be lost")
    func torn()
        async throws
    {
        try await withDirectory { directory in
            try await self.make(directory)
            var journal = try JournalFile.newest(in: directory + "/db")
            try journal.damage()
            let disk = try await self.open(directory + "/db")
            #expect(disk.replica(first)?.log.last.index == 20)
            #expect(disk.lost(first) == nil)
            #expect(disk.replica(second)?.log.last.index == 10)
            #expect(disk.lost(second) == 20)
            // It goes on from there, and the next start finds nothing torn.
            await disk.storage.perform(second, write(1, [entry(11)]))
            try copyAsKilled(directory + "/db", to: directory + "/copy")
            #expect(try await self.open(directory + "/copy").replica(second)?.log.last.index == 11)
        }
    }

    @Test("a bad record followed by a good one is damage, and nothing starts") func middle() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            var journal = try JournalFile.newest(in: directory + "/db")
            try journal.damage(1)
            #expect(await self.refusal(directory + "/db")?.code == .corrupt)
        }
    }

    @Test("without a watermark, or with one that does not add up, every replica is careful", arguments: [true, false])
    func noWatermark(isMissing: Bool) async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            if isMissing {
                try FileManager.default.removeItem(atPath: directory + "/db.watermark")
            } else {
                try self.watermark(directory) { $0[30] ^= 1 }
            }
            for round in 0..<2 {
                let disk = try await self.open(directory + "/db")
                for group in [first, second] {
                    #expect(disk.replica(group)?.state.shortfall == Shortfall(acknowledged: 20))
                    #expect(disk.lost(group) == (round == 0 ? 20 : nil))
                }
                disk.storage.close()
            }
        }
    }

    @Test("a watermark of a newer format, or of another node, is refused") func foreignWatermark() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            try self.watermark(directory) { bytes in
                bytes[11] = 3
                Self.encrypt(&bytes)
            }
            #expect(await self.refusal(directory + "/db")?.code == .newerFormat)
            try self.watermark(directory) { bytes in
                bytes[11] = 2
                bytes[12] ^= 1
                Self.encrypt(&bytes)
            }
            #expect(await self.refusal(directory + "/db")?.code == .wrongNode)
        }
    }

    private static func encrypt(_ bytes: inout [UInt8]) {
        bytes.removeLast(8)
        var writer = WireWriter(bytes)
        writer.write(xxHash64(bytes.raw))
        bytes = writer.bytes
    }

    @Test("a database that is gone, or lost its log, leaves replicas that must not start") func gone() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            try FileManager.default.removeItem(atPath: directory + "/db")
            for _ in 0..<2 {
                let disk = try await self.open(directory + "/db")
                #expect(disk.found.count == 2)
                #expect(disk.damage(first)?.code == .corrupt)
                #expect(disk.damage(second).map { "\($0)" }?.contains("it is gone") == true)
                disk.storage.close()
            }
            // Its identity is given up: that it was here stays known, and the watermark asks no more.
            let disk = try await self.open(directory + "/db")
            await disk.storage.perform(first, .remove(ReplicaID(node: thisNode, addedAt: 0)))
            disk.storage.close()
            let again = try await self.open(directory + "/db")
            guard case .removed(first, _, addedAt: 0, _)? = again.found.first else {
                return #expect(Bool(false), "\(again.found)")
            }
            #expect(again.damage(second) != nil)
        }
    }

    @Test("an older copy that has another replica of a group does not pass for this one, at no later start either")
    func anotherReplica() async throws {
        try await withDirectory { directory in
            let storage = try RocksStorage(directory: directory + "/live", node: thisNode)
            _ = try await storage.recover()
            for group in [first, second] {
                await storage.perform(group, .create(.fresh(group)), write(1, [entry(1)]))
            }
            try copyAsKilled(directory + "/live", to: directory + "/db")
            await storage.perform(second, .remove(ReplicaID(node: thisNode, addedAt: 0)))
            await storage.perform(second, .create(.fresh(second, addedAt: 30)))
            storage.close()
            try FileManager.default.removeItem(atPath: directory + "/db.watermark")
            try FileManager.default.moveItem(atPath: directory + "/live.watermark", toPath: directory + "/db.watermark")
            for round in 0..<3 {
                let disk = try await self.open(directory + "/db")
                #expect(disk.damage(second) != nil, "start \(round)")
                // By the next start as much has been committed here as there had been.
                let last = try #require(disk.replica(first)?.log.last.index)
                for number in 1...10 {
                    await disk.storage.perform(first, write(UInt64(number), [entry(last + LogIndex(number))]))
                }
                disk.storage.close()
            }
        }
    }

    // MARK: Damage

    @Test("an entry that is not what was written stops its group and no other") func entryChanged() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            try JournalFile.forge(
                Array("group 2 entry 7 ".utf8), by: Array("group 2 entry 3 ".utf8), in: directory + "/db")
            let disk = try await self.open(directory + "/db")
            #expect(disk.replica(first)?.log.last.index == 20)
            #expect(disk.lost(first) == nil)
            let error = try #require(disk.damage(second))
            #expect(error.code == .corrupt)
            #expect("\(error)".contains("entry 7 is corrupt"))
            let answers = await disk.storage.perform(second, write(9, [entry(21)]))
            #expect(answers.first?.damage?.code == .corrupt)
        }
    }

    @Test(
        "a state ahead of its log, or of another entry than it has, is damage: no crash can bring it about",
        arguments: [
            (25, "state is that of entry 25, its log ends at 20"), (20, "state is that of entry 20"),
        ])
    func appliedElsewhere(index: UInt64, complaint: String) async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            // Of group 2, with the key that is its number alone: whose its state is, and of which entry.
            func applied(_ index: UInt64, _ term: UInt64, chain: UInt64 = 0) -> [UInt8] {
                var writer = WireWriter()
                writer.write(UInt32(1))
                writer.write(UInt64(77))
                writer.write(thisNode)
                writer.write(UInt64(0))
                writer.write(index)
                writer.write(term)
                writer.write(chain)
                writer.write(UInt32(0))
                let key: [UInt8] = [0, 0, 0, 2]
                var encrypted = WireWriter()
                encrypted.write(xxHash64(writer.bytes.raw, seed: xxHash64(key.raw)))
                return encrypted.bytes + writer.bytes
            }
            try JournalFile.forge(applied(0, 0), by: applied(index, 1, chain: 7), in: directory + "/db")
            let disk = try await self.open(directory + "/db")
            #expect(disk.damage(second).map { "\($0)" }?.contains(complaint) == true)
            #expect(disk.replica(first) != nil)
        }
    }

    @Test("a record of a replica that does not add up stops its group") func fieldChanged() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            var state = WireWriter()
            state.write(UInt8(0))
            state.write(UInt64(1))
            let key: [UInt8] = [0, 0, 0, 2, 2]
            var encrypted = WireWriter()
            encrypted.write(xxHash64(state.bytes.raw, seed: xxHash64(key.raw)))
            var changed = encrypted.bytes + state.bytes
            changed[changed.count - 1] = 9
            try JournalFile.forge(encrypted.bytes + state.bytes, by: changed, in: directory + "/db")
            let disk = try await self.open(directory + "/db")
            #expect(disk.damage(second).map { "\($0)" }?.contains("'hardState' is corrupt") == true)
            #expect(disk.replica(first) != nil)
        }
    }

    @Test("a damaged block of a table file stops the groups in it, when it is read") func damagedBlock() async throws {
        try await withDirectory { directory in
            let path = directory + "/db"
            do {
                let disk = try await self.open(path)
                await disk.storage.perform(first, .create(.fresh(first)))
                await disk.storage.perform(second, .create(.fresh(second)))
                await disk.storage.perform(first, write(1, [entry(1)]))
                var random = RandomSource(seed: 9)
                let noise = (1...200).map { index in
                    entry(LogIndex(index), (0..<2000).map { _ in UInt8(truncatingIfNeeded: random.next()) })
                }
                await disk.storage.perform(second, write(1, noise))
                disk.storage.close()
            }
            try damage(try #require(try largest(".sst", in: path)), at: 150_000)
            let disk = try await self.open(path)
            #expect(disk.damage(second)?.code == .corrupt)
            #expect(disk.replica(first)?.log.last.index == 1)
        }
    }

    @Test("a file that is missing is refused", arguments: [".sst", "CURRENT"]) func missingFile(name: String)
        async throws
    {
        try await withDirectory { directory in
            try await self.make(directory)
            // Closing leaves everything in tables.
            try await self.open(directory + "/db").storage.close()
            let file =
                name == "CURRENT" ? directory + "/db/CURRENT" : try #require(try largest(name, in: directory + "/db"))
            try FileManager.default.removeItem(atPath: file)
            #expect(await self.refusal(directory + "/db")?.code == .corrupt)
        }
    }

    @Test("a journal that is missing is a loss of everything it held") func missingJournal() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            try FileManager.default.removeItem(atPath: try JournalFile.newest(in: directory + "/db").path)
            let disk = try await self.open(directory + "/db")
            #expect(disk.damage(first) != nil && disk.damage(second) != nil)
        }
    }
}
