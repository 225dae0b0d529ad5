import Foundation
import Glibc
import MeshCore
import MeshRaft
import MeshStorage
import Synchronization
import Testing

@Suite struct GroupHistoryTests {
    @Test(
        "cut anywhere, the journal gives every group as it was after one of its jobs; who lost a promise says so",
        arguments: 1...3 as ClosedRange<UInt64>)
    func cutAnywhere(seed: UInt64) async throws {
        try await withDirectory { directory in
            var history = GroupHistory(seed: seed)
            var steps: [GroupHistory.Step] = []
            do {
                let storage = try RocksStorage(directory: directory + "/db", node: thisNode)
                _ = try await storage.recover()
                while steps.count < 200 {
                    var next: [GroupHistory.Step] = []
                    for _ in 0..<Int(1 + seed) { next += history.next() }
                    await storage.perform(next.map(\.job))
                    steps += next
                }
                try copyAsKilled(directory + "/db", to: directory + "/whole")
                storage.close()
            }
            // By closing, the watermark has seen everything.
            try? FileManager.default.removeItem(atPath: directory + "/whole.watermark")
            try FileManager.default.copyItem(
                atPath: directory + "/db.watermark", toPath: directory + "/whole.watermark")
            var random = RandomSource(seed: seed)
            for round in 0..<6 {
                try copyAsKilled(directory + "/whole", to: directory + "/cut")
                var cut: UInt64 = 0
                if round > 0 {
                    var journal = try JournalFile.newest(in: directory + "/cut")
                    let end = try #require(journal.records.last).changes.upperBound
                    cut = 1 + random.next(upperBound: UInt64(end - 1))
                    journal.bytes.removeLast(journal.bytes.count - end + Int(cut))
                    try journal.save()
                }
                try await self.check(
                    directory + "/cut", against: steps, isCut: cut > 0, "seed \(seed), \(cut) bytes cut")
            }
        }
    }

    private func check(
        _ path: String, against steps: [GroupHistory.Step], isCut: Bool, _ place: Comment
    ) async throws {
        let storage = try RocksStorage(directory: path, node: thisNode)
        let found = try await storage.recover()
        #expect(found.count == GroupHistory.groups.count, place)
        for case .replica(let replica) in found {
            let mine = steps.filter { $0.job.group == replica.group }
            let held = await FoundReplica(replica, in: storage)
            guard let prefix = mine.lastIndex(where: { $0.after.map(held.hasLog) == true }),
                mine[...prefix].contains(where: { $0.after.map(held.hasState) == true })
            else {
                Issue.record("\(place): \(replica.group) is as it never was")
                continue
            }
            #expect(replica.applied >= replica.log.base.index, place)
            if replica.lost != nil {
                let latest = mine.compactMap { $0.after?.state.term }.max()
                #expect(replica.state.term == latest, place)
                let first = mine.firstIndex { $0.after.map(held.hasLog) == true } ?? prefix
                let owes = mine[(first + 1)...].contains { $0.isPromise }
                #expect(owes, place)
                continue
            }
            let isWhole = mine[(prefix + 1)...].allSatisfy { !$0.isPromise }
            #expect(isWhole, place)
            if !isCut { #expect(prefix == mine.count - 1, place) }
        }
        for case .damaged(let group, _) in found {
            // Of this one even the creation is lost.
            #expect(isCut, place)
            #expect(steps.contains { $0.job.group == group }, place)
        }
        storage.close()
    }

    @Test(
        "entries can be read wherever they are, in a table or in the journal", arguments: 1...3 as ClosedRange<UInt64>)
    func reading(seed: UInt64) async throws {
        try await withDirectory { directory in
            var history = GroupHistory(seed: seed)
            let storage = try RocksStorage(
                directory: directory + "/db", node: thisNode, repeatedBytesMax: repeatedBytes)
            _ = try await storage.recover()
            for number in 0..<600 as Range<Int> {
                await storage.perform(history.next().map(\.job))
                guard number % 10 == 0 else { continue }
                for (group, model) in history.models {
                    var entries: [LogEntry] = []
                    while entries.count < model.entries.count {
                        let first = model.base.index + 1 + LogIndex(entries.count)
                        let more = await storage.load(group, from: first, through: model.last, bytesMax: 5_000)
                        entries += try #require(more?.isEmpty == false ? more : nil, "entry \(first) of \(group)")
                    }
                    #expect(entries == model.entries, "\(group) after \(number) jobs")
                }
            }
            storage.close()
        }
    }

    @Test(
        "killed at any moment, life after life, every group is as it was after a job no older than the last answered",
        arguments: 1...2 as ClosedRange<UInt64>)
    func killed(seed: UInt64) async throws {
        try await withDirectory { directory in
            var history = GroupHistory(seed: seed)
            var steps: [GroupHistory.Step] = []
            while steps.count < historyLength { steps += history.next() }
            var begin = 0
            var flushed = 0
            for life in 0..<4 as Range<Int> {
                await #expect(processExitsWith: .signal(SIGKILL)) {
                    [directory = directory as String, seed = seed as UInt64, begin = begin as Int, life = life as Int]
                    in
                    await runUntilKilled(directory, seed: seed, from: begin, life: life)
                }
                let answered = try self.answered(directory)
                let storage = try RocksStorage(
                    directory: directory + "/db", node: thisNode, repeatedBytesMax: repeatedBytes)
                let found = try await storage.recover()
                // There is one journal, so what is there is a prefix of all jobs of all groups.
                let reached = try await self.reached(storage, found, steps)
                flushed += found.count { $0.replica.map { $0.applied > $0.log.base.index } == true }
                #expect(reached >= answered, "seed \(seed), life \(life)")
                storage.close()
                begin = reached + 1
                while begin < steps.count, steps[begin].continuesSnapshot { begin -= 1 }
            }
            #expect(begin >= 3, "every life did something")
            #expect(flushed > 0, "a state was found that was neither new nor a snapshot's")
        }
    }

    /// The last of the jobs that the disk holds, and those behind it that change nothing; every group must be as it was
    /// after it.
    private func reached(
        _ storage: RocksStorage, _ found: [RecoveredGroup], _ steps: [GroupHistory.Step]
    ) async throws -> Int {
        var held: [GroupID: FoundReplica] = [:]
        for case .replica(let replica) in found {
            #expect(replica.lost == nil)
            #expect(replica.applied >= replica.log.base.index)
            held[replica.group] = await FoundReplica(replica, in: storage)
        }
        func isAs(after step: GroupHistory.Step?) -> Bool {
            guard let step, let model = step.after else { return false }
            return held[step.job.group]?.hasLog(of: model) == true
        }
        var last = -1
        for group in held.keys {
            let mine = steps.indices.filter { steps[$0].job.group == group }
            var place = try #require(mine.lastIndex { isAs(after: steps[$0]) }, "\(group) is as it never was")
            while place > 0, isAs(after: steps[mine[place - 1]]) { place -= 1 }
            last = max(last, mine[place])
        }
        for case .removed(let group, _, let addedAt, _) in found {
            let place = steps.indices.last { steps[$0].job.group == group && steps[$0].job.removes(addedAt: addedAt) }
            last = max(last, try #require(place, "\(group) was never removed"))
        }
        for group in held.keys {
            #expect(isAs(after: steps[...last].last { $0.job.group == group }), "\(group)")
        }
        #expect(found.allSatisfy { $0.damage == nil })
        // An apply job changes no log, so a flush may have stored the state of one behind the last write.
        while last + 1 < steps.count, isAs(after: steps[last + 1]) { last += 1 }
        // States are of some moment before; a start goes on from there.
        for (group, replica) in held {
            #expect(steps[...last].contains { $0.job.group == group && $0.after.map(replica.hasState) == true })
        }
        return last
    }

    private func answered(_ directory: String) throws -> Int {
        let text = try String(contentsOfFile: directory + "/answered", encoding: .utf8)
        return text.split(separator: "\n").compactMap { Int($0) }.max() ?? -1
    }
}

/// In a process of its own: goes on with a history, writes down what was answered, and is killed in the middle.
private func runUntilKilled(_ directory: String, seed: UInt64, from begin: Int, life: Int) async {
    var history = GroupHistory(seed: seed)
    var steps: [GroupHistory.Step] = []
    while steps.count < historyLength { steps += history.next() }
    guard
        let storage = try? RocksStorage(directory: directory + "/db", node: thisNode, repeatedBytesMax: repeatedBytes),
        let found = try? await storage.recover()
    else { exit(4) }
    for case .replica(let replica) in found {
        guard let model = steps[..<begin].last(where: { $0.job.group == replica.group })?.after else { exit(5) }
        await storage.perform(replica.group, model.restored)
    }
    // This life waits for a background flush, because on a slow disk the others are killed before one ends.
    if life == 1 {
        // The last step is a fixed apply job, so that the flushed states are the same in every run.
        guard let end = steps[400...].firstIndex(where: { if case .apply = $0.job.work { true } else { false } }) else {
            exit(7)
        }
        await performAndFlush(steps[begin...end], in: storage, at: directory)
        kill(getpid(), SIGKILL)
    }
    var random = RandomSource(seed: seed &* 31 &+ UInt64(life))
    // However slow the disk, every life gets somewhere: to the first answer.
    var next = begin
    while next < steps.count {
        await storage.perform([steps[next].job])
        next += 1
        if steps[next - 1].isPromise { break }
    }
    let death = Death(after: 1 + Int(random.next(upperBound: 90 as UInt64)))
    let file = unsafe open(directory + "/answered", O_WRONLY | O_CREAT | O_APPEND, 0o600)
    while next < steps.count {
        // Two calls at a time, so that the death finds batches that wait.
        for isLast in [false, true] {
            let indices = next..<min(next + 1 + Int(random.next(upperBound: 6 as UInt64)), steps.count)
            next = indices.upperBound
            let report: @Sendable () -> Void = {
                let line = Array("\(indices.upperBound - 1)\n".utf8)
                _ = unsafe line.withUnsafeBytes { unsafe Glibc.write(file, $0.baseAddress, $0.count) }
            }
            death.approach()
            if isLast {
                await storage.perform(steps[indices].map(\.job))
                // A call in which nothing has an answer returns before anything is done.
                if steps[indices].contains(where: { $0.job.hasAnswer }) { report() }
            } else {
                for index in indices { storage.perform([steps[index].job]) { _ in death.approach() } }
            }
        }
    }
    pause()
}

/// Returns when the storage has begun a flush by itself, and the states after the last step are in table files.
private func performAndFlush(_ steps: ArraySlice<GroupHistory.Step>, in storage: RocksStorage, at directory: String)
    async
{
    func tables() -> Set<String> {
        Set((FileManager.default.subpaths(atPath: directory + "/db") ?? []).filter { $0.hasSuffix(".sst") })
    }
    let before = tables()
    for step in steps { await storage.perform([step.job]) }
    let deadline = ContinuousClock.now + .seconds(120)
    while tables().isSubset(of: before) {
        guard .now < deadline else { exit(6) }
        try? await Task.sleep(for: .milliseconds(10))
    }
    // A checkpoint waits for the flush of all tables.
    let copy = await withCheckedContinuation { continuation in
        storage.checkpoint(to: directory + "/checkpoint") { continuation.resume(returning: $0) }
    }
    guard case .success = copy else { exit(7) }
}

private let historyLength = 1_500
/// So little that states are flushed again and again.
private let repeatedBytes = 20_000

/// Ends the process at a moment that the seed draws: when a call begins, while those before it are being written, or when one
/// is answered, on the thread that writes.
private final class Death: Sendable {
    private let left: Atomic<Int>
    init(after moments: Int) { self.left = Atomic(moments) }

    func approach() {
        if self.left.subtract(1, ordering: .relaxed).newValue == 0 { kill(getpid(), SIGKILL) }
    }
}

extension GroupJob {
    fileprivate func removes(addedAt: LogIndex) -> Bool {
        if case .remove(let id) = self.work { id.addedAt == addedAt } else { false }
    }
}
