import Foundation
import Mesh
import MeshRuns
import Testing

/// `ORDER_SEEDS` asks for a longer series.
private let seeds = 0..<(ProcessInfo.processInfo.environment["ORDER_SEEDS"].flatMap { UInt64($0) } ?? 12)

// A replay is the same execution.
extension LongRunTests {
    @Test("a generated program sees the same in a replay from every position", arguments: seeds)
    func orderAtEveryPosition(seed: UInt64) async throws {
        let (program, first) = (Program(seed: seed), ScriptedNode())
        try await first.execute(program, seed: seed)
        var count = 0
        for (index, entry) in first.journal.value.enumerated() {
            if case .began(_, let seen) = entry { count = seen }
            let replay = ScriptedNode(Array(first.journal.value[...index]))
            try await replay.execute(program, seed: UInt64(index))
            try #require(replay.seen.value.prefix(count) == first.seen.value.prefix(count), "at \(index) of \(program)")
            try #require(replay.stalls.value.isEmpty, "at \(index) of \(program)")
        }
    }

    @Test("a planted reordering changes what a program sees")
    func orderPlanted() async throws {
        let (program, first) = (Program.asyncLet(.step, .step), ScriptedNode())
        try await first.execute(program, seed: 0)
        let replay = ScriptedNode(first.journal.value)
        try await replay.execute(program, seed: 0) { $0.order?.ended.reverse() }
        #expect(Set(first.seen.value).count == 2 && replay.seen.value == first.seen.value.reversed())
    }

    @Test("a replay that never asks for the next outcome stalls, unless that is a copy", arguments: [0, 1])
    func orderDeadline(copied: Int) async throws {
        let node = ScriptedNode([.ended("0/gone#0", .recorded)])
        try await node.execute(.step, seed: 0) { start in
            start.changed = true
            start.order?.copied = copied
        }
        // The stall ends the execution, which cancels the step before it has a result.
        #expect(node.seen.value == (copied == 0 ? ["canceled"] : ["work#0"]))
        #expect(node.stalls.value == (copied == 0 ? ["0/gone#0"] : []))
    }

    @Test("generated programs see the same on a node after a deploy")
    func orderOnNode() async throws {
        let first = Shared<[UInt64: [String]]>([:])
        let agent = FunctionAgent("generated") { (seed: UInt64, run) in
            let seen = Shared<[String]>([])
            try await Program(seed: seed).run(run, seen)
            _ = try await run.now()
            first.change { $0[seed] = $0[seed] ?? seen.value }
            _ = try await run.receive("go", as: Int.self)
            return seen.value
        }
        let runs = try await self.serving(agent, "1") {
            var runs: [Run<[String]>] = []
            for seed in seeds {
                runs.append(try await WithNode.client.run(agent, seed))
                for item in 0..<8 { try await runs.last?.signal("item", with: item) }
            }
            try await eventually("all have run once") { first.value.count == seeds.count }
            return runs
        }
        try await self.serving(agent, "2") {
            for run in runs { try await run.signal("go", with: 0) }
            for (seed, run) in zip(seeds, runs) {
                try await eventually("run \(seed) has ended") {
                    let info = try await WithNode.client.info(of: run.id)
                    // Only the warning about the spare signals names no step.
                    try #require(info.stalled == nil && info.warnings.allSatisfy { $0.step == nil }, "\(info.json)")
                    return info.ended != nil
                }
                #expect(try await run.output == first.value[seed], "\(Program(seed: seed))")
            }
        }
    }

    @Test("a branch that loses a race gives back all its signals, in order", arguments: Place.allCases)
    func orderOfSignals(place: Place) async throws {
        let hasAll = Shared(false)
        let agent = FunctionAgent("losing") { (_: Int, run) in
            var items: [Int] = try await run.race([true, false]) { loses, branch in
                guard loses else { return try await branch.receive("stop") }
                for _ in 0..<2 { _ = try await branch.all(["item"]) { try await $1.receive($0, as: Int.self) } }
                _ = try await (branch.receive("item", as: Int.self), branch.now())
                hasAll.change { $0 = true }
                return try await branch.receive("never")
            }
            for _ in 0..<4 { items.append(try await run.receive("item", timeout: .seconds(20))) }
            return items
        }
        try await self.serving(agent, "1") {
            let run = try await place.run(agent, 0)
            for item in 1...4 { try await run.signal("item", with: item) }
            try await eventually("the loser has three signals") { hasAll.value }
            try await run.signal("stop", with: [0])
            #expect(try await run.output == [0, 1, 2, 3, 4])
        }
    }
}
