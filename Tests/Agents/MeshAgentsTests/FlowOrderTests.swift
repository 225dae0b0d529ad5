import MeshAPI
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal

/// The signals of these flows arrive while no attempt executes, so a replay finds all their outcomes at once.
@Suite struct FlowOrderTests {
    /// Sends each signal with its index as input, once the flow has parked.
    private func outcome(of flow: FlowNode, signals: [String], faults: Faults) async throws -> (
        value: JSONValue, commands: Int
    ) {
        let gate = Recorder<Bool>()
        let agent = Agent("flow") { run in
            try await eventually { gate.all.last != false }
            return try await FlowInterpreter().run(flow, run.input, in: run)
        }
        var outcome: (value: JSONValue, commands: Int) = (.null, 0)
        try await TestMesh.with([agent], faults: faults) { service, mesh in
            let id = try await service.start("flow")
            try await eventually { try await service.record(of: id)?.open?.isParked == true }
            gate.add(false)
            for (index, name) in signals.enumerated() {
                _ = try await service.signal(id, name: name, input: .integer(index))
            }
            gate.add(true)
            let run = try await service.end(of: id).view
            outcome = (
                run.error.map { .string($0.message) } ?? run.output ?? .null, mesh.commands.load(ordering: .relaxed)
            )
        }
        return outcome
    }

    /// Also with a crash at each command.
    private func expect(_ text: String, signals: [String], toGive expected: JSONValue) async throws {
        let flow = try #require(try FlowTests.spec("flow: \(text)").flow as FlowNode?)
        let first = try await self.outcome(of: flow, signals: signals, faults: Faults { _ in nil })
        #expect(first.value == expected, "\(text) with \(signals)")
        for command in 0..<first.commands {
            let faults = Faults { $0 == command ? .crashAfter : nil }
            let value = try await self.outcome(of: flow, signals: signals, faults: faults).value
            #expect(value == expected, "a crash at command \(command) of \(text) with \(signals)")
        }
    }

    @Test("the branch that the journal ends first wins a race, or fails the others", arguments: 0..<6)
    func earliest(seed: Int) async throws {
        let groups = [["a"], ["b", "c"], ["d"], ["e", "f"]]
        let signals = groups.joined().sorted { digest("\(seed)", $0) < digest("\(seed)", $1) }
        let ends = groups.map { group in signals.lastIndex(where: group.contains) ?? 0 }
        let isRace = seed.isMultiple(of: 2)
        let branches = groups.enumerated().map { index, names in
            let waits = names.map { "{receive: \($0)}" }.joined(separator: ", ")
            return "[{all: [\(waits), []]}, {\(isRace ? "pure" : "fail"): 'branch {{ \(index) }}'}]"
        }
        try await self.expect(
            "{\(isRace ? "race" : "all"): [\(branches.joined(separator: ", "))]}", signals: signals,
            toGive: .string("branch \(ends.firstIndex { $0 == ends.min() } ?? 0)"))
    }

    @Test("a branch that loses a race gives back all its signals, in order")
    func signals() async throws {
        let next = "{receive: item, timeout: 20}"
        let loser = "{all: [{receive: item}, {receive: item}, {receive: never}]}"
        try await self.expect(
            "[{race: [\(loser), {receive: stop}]}, \(next), {all: [[], \(next)]}, {all: [[], \(next)]}]",
            signals: ["item", "item", "item", "stop"], toGive: [[0, 1], 2])
    }
}
