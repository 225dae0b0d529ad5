import Foundation
import MeshCore
import MeshRaft
import MeshStorage
import Testing

private let group = GroupID(3)

@Suite struct DataInspectionTests {
    /// A database with one group of 30 entries, ten of them dropped, and a table; `directory/db` is as a killed process leaves it.
    private func make(_ directory: String) async throws {
        let storage = try RocksStorage(directory: directory + "/live", node: thisNode)
        _ = try await storage.recover()
        await storage.perform(group, .create(.fresh(group)))
        func entries(_ range: ClosedRange<Int>) -> [LogEntry] {
            range.map { entry(LogIndex($0), Array("payload \($0) ".utf8)) }
        }
        await storage.perform(group, write(1, entries(1...20)))
        await storage.perform(group, apply(20, [.put(key: [1], value: [1, 2]), .put(key: [2], value: [3])]))
        try await storage.flush()
        await storage.perform(group, .dropLog(through: 10), write(2, entries(21...30)))
        var batch = StorageBatch()
        batch.put([1], [2, 3])
        await storage.commit(batch)
        try FileManager.default.copyItem(atPath: directory + "/live", toPath: directory + "/db")
        storage.close()
        try FileManager.default.moveItem(atPath: directory + "/live.watermark", toPath: directory + "/db.watermark")
    }

    /// Every file with its bytes.
    private func contents(_ directory: String) throws -> [String: Data] {
        var contents: [String: Data] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
            contents[name] = try Data(contentsOf: URL(fileURLWithPath: directory + "/" + name))
        }
        return contents
    }

    @Test("a sound database is found sound, counted, and left as it was") func sound() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            let before = try self.contents(directory + "/db").filter { !$0.key.hasPrefix("LOG") }
            let report = try DataInspection(directory: directory + "/db").verify()
            #expect(report.findings.isEmpty)
            #expect(report.node == thisNode.description)
            #expect(report.promised.map { 0 < $0 && $0 <= report.commits } == true)
            #expect(report.tables.first { $0.name == "groupState" }?.entries == 3)
            #expect(report.tables.first { $0.name == "groupLog" }?.entries == 20)
            let found = try #require(report.groups.first)
            #expect(report.groups.count == 1)
            #expect(found.status == .sound)
            #expect(found.stateEntries == 2 && found.stateBytes == 5)
            let replica = try #require(found.replica)
            #expect([replica.base, replica.applied, replica.last, replica.term] == [10, 20, 30, 1])
            let after = try self.contents(directory + "/db").filter { !$0.key.hasPrefix("LOG") }
            #expect(after == before)
        }
    }

    @Test("entries are listed with their chain, from where and as many as asked for") func entries() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            let inspection = try DataInspection(directory: directory + "/db")
            let some = try inspection.entries(of: group, from: 15, limit: 2, withPayload: true)
            #expect(some.map(\.index) == [15, 16])
            #expect(some.first?.payload == Array("payload 15 ".utf8).map { String($0, radix: 16) }.joined())
            let all = try inspection.entries(of: group, from: 0, limit: 1_000, withPayload: false)
            #expect(all.map(\.index) == Array(11...30))
            #expect(all.allSatisfy { $0.payload == nil && $0.kind == "command" && $0.chain.count == 16 })
            #expect(all.last?.chain == inspection.verify().groups.first?.replica?.chain)
            #expect(try inspection.entries(of: GroupID(4), from: 0, limit: 9, withPayload: false).isEmpty)
        }
    }

    @Test("an entry that is not what was written is damage of its group") func damaged() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            try JournalFile.forge(Array("payload 27 ".utf8), by: Array("payload 72 ".utf8), in: directory + "/db")
            let report = try DataInspection(directory: directory + "/db").verify()
            #expect(report.findings.map(\.severity) == [.damage])
            #expect(report.findings.first?.place == "group 3")
            #expect(report.findings.first?.text.contains("entry 27") == true)
            #expect(report.groups.first?.status == .damaged)
            let error = #expect(throws: StorageError.self) {
                try DataInspection(directory: directory + "/db").entries(
                    of: group, from: 0, limit: 99, withPayload: false)
            }
            #expect(error?.code == .corrupt)
        }
    }

    @Test("a torn tail is nothing to speak of, what it had promised a loss") func torn() async throws {
        try await withDirectory { directory in
            try await self.make(directory)
            // The table's batch was last, and no watermark is about tables.
            var journal = try JournalFile.newest(in: directory + "/db")
            try journal.damage()
            #expect(try DataInspection(directory: directory + "/db").verify().findings.isEmpty)
            journal.bytes.removeLast(
                journal.bytes.count - journal.records[journal.records.count - 2].changes.upperBound + 1)
            try journal.save()
            let lost = try DataInspection(directory: directory + "/db").verify()
            #expect(lost.count(.loss) + lost.count(.damage) > 0)
            #expect(lost.promised.map { $0 > lost.commits } == true)
        }
    }

    @Test("a folder without a database, and one without its list of files, are refused") func refused()
        async throws
    {
        try await withDirectory { directory in
            #expect(throws: StorageError.self) { try DataInspection(directory: directory + "/nothing") }
            try await self.make(directory)
            try FileManager.default.removeItem(atPath: directory + "/db/CURRENT")
            let error = #expect(throws: StorageError.self) { try DataInspection(directory: directory + "/db") }
            #expect(error?.code == .corrupt)
        }
    }
}
