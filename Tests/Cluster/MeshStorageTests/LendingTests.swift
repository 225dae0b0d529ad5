import Foundation
import MeshCore
import MeshRaft
import MeshStorage
import Synchronization
import Testing

private let group = GroupID(7)

/// Threads that write what they bring.
@Suite struct LendingTests {
    /// In memory, so that a write is brief on every machine.
    private func withStorage(
        of groups: [GroupID], _ body: (RocksStorage, _ directory: String) async throws -> Void
    ) async throws {
        let directory = "/dev/shm/meshnode-test-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let storage = try RocksStorage(directory: directory + "/db", node: thisNode, mayLend: true)
        _ = try await storage.recover()
        for group in groups { await storage.perform(group, .create(.fresh(group))) }
        try await body(storage, directory + "/db")
    }

    @Test("who is alone writes himself") func alone() async throws {
        try await self.withStorage(of: [group]) { storage, _ in
            for index in LogIndex(1)...5_000 {
                if storage.lends(write(index, [entry(index)]), of: group) { return }
                // At first nobody knows how long a write takes.
                #expect(await storage.load(group, index...index)?.count == 1)
            }
            Issue.record("no write was its sender's")
        }
    }

    @Test("in a crowd every write is done once and in order, whoever does it, and the end waits for all")
    func crowd() async throws {
        let groups = (1...6).map { GroupID($0) }
        let answers = Counter()
        try await self.withStorage(of: groups) { storage, directory in
            await withTaskGroup(of: Void.self) { tasks in
                for group in groups {
                    tasks.addTask {
                        for index in LogIndex(1)...300 {
                            let job = GroupJob(group, write(index, [entry(index)]))
                            storage.lend { storage.perform([job]) { answers.add($0.count) } }
                        }
                    }
                }
            }
            storage.close()
            #expect(answers.value == 300 * groups.count)
            let found = try await RocksStorage(directory: directory, node: thisNode).recover().compactMap(\.replica)
            #expect(found.map(\.log.last.index) == groups.map { _ in 300 })
        }
    }

    @Test("an end that comes in the middle of a loan waits for what is lent") func closing() async throws {
        try await self.withStorage(of: [group]) { storage, _ in
            // Until writes are lent, if they are on this machine.
            for index in LogIndex(1)...200 where storage.lends(write(index, [entry(index)]), of: group) { break }
            let answers = Counter()
            var closing: Task<Void, Never>?
            storage.lend {
                storage.perform([GroupJob(group, write(1_000, []))]) { answers.add($0.count) }
                closing = Task.detached { storage.close() }
            }
            await closing?.value
            #expect(answers.value == 1)
        }
    }
}

extension RocksStorage {
    /// Whether the calling thread has written it itself.
    fileprivate func lends(_ work: GroupJob.Work, of group: GroupID) -> Bool {
        let here = Counter()
        let thread = pthread_self()
        self.lend {
            self.perform([GroupJob(group, work)]) { _ in
                if pthread_equal(pthread_self(), thread) != 0 { here.add(1) }
            }
            #expect(here.value == 0, "a shard's turn must not wait for the disk")
        }
        return here.value == 1
    }
}

private final class Counter: Sendable {
    private let count = Atomic(0)

    var value: Int { self.count.load(ordering: .sequentiallyConsistent) }
    func add(_ more: Int) { self.count.add(more, ordering: .sequentiallyConsistent) }
}
