import MeshAPI
import MeshRuns
import Synchronization
import Testing

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshStore

@Suite("A message that interrupts") struct InterruptTests {
    /// The session moves on by one run before the message's call to an actor with this number.
    @Test("stops every earlier run, whenever the session admits one of them", arguments: 1...3, 0..<10)
    func admittedMeanwhile(count: Int, moment: Int) async throws {
        let agent = Agent("a") { run in
            guard run.input == "last" else { try await hang() }
            return "done"
        }
        try await TestMesh.with([agent]) { service, mesh in
            var earlier: [String] = []
            for _ in 0..<count { earlier.append(try await service.start("a", session: "s")) }
            let first = earlier[0]
            let calls = Atomic(0)
            let moveOn: @Sendable () async throws -> Void = {
                guard calls.add(1, ordering: .relaxed).oldValue == moment else { return }
                _ = try await service.actors.call(SystemPath.run(first), RunActor.Command.cancel, as: Ignored.self)
                _ = try await service.end(of: first)
                _ = try await mesh.settledActors("session")
            }
            var start = RunStart(agent: "a", input: "last", session: "s")
            start.onBusy = .interrupt
            let last = try await TestMesh.$beforeCall.withValue(moveOn) { try await service.start(start) }
            #expect(try await mesh.withDeadline { try await service.end(of: last).status } == .completed)
            for run in earlier { #expect(try await service.end(of: run).status == .canceled) }
        }
    }
}
