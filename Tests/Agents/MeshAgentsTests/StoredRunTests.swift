import MeshAPI
import MeshCore
import MeshRuns
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

/// A run actor that can rewrite its parked run into one that neither the dispatcher nor `RunIndex` knows.
private struct UnschedulingActor: CommandActor {
    typealias Command = RunActor.Command

    /// The entry that makes any command a request to rewrite the run.
    static let request = Array("unschedule".utf8)

    let actor: RunActor
    let phase: OpenRun.Phase

    func isRead(_ command: Command) -> Bool { false }

    func answered(_ reference: String, in turn: inout ActorTurn) throws(MeshError) {
        try self.actor.answered(reference, in: &turn)
    }

    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        guard turn.entries == [Self.request], var record = try turn.load(RunActor.recordKey, as: RunRecord.self),
            var open = record.open
        else { return try self.actor.handle(command, in: &turn) }
        let run = turn.runID
        let keys = RunKeys(before: record, isDeleted: true, sketch: nil)
        keys.write(of: &record, in: &turn)
        record.order = nil
        record.changed = nil
        open.isScheduled = false
        open.phase = self.phase
        record.open = open
        turn.store(record, as: RunActor.recordKey)
        turn.tell(IndexActor.path, IndexActor.Command.add(run: run))
        turn.reply(true)
        guard !open.isParked else { return }
        let definition = turn.state[RunActor.definitionKey] ?? []
        var sending = TurnAnswer.Sending(
            to: SystemPath.attempt(record.agent, run), Lines.join(open.dispatch, [definition]))
        sending.asks = true
        sending.reference = String(open.dispatch)
        turn.answer.sendings.append(sending)
    }
}

@Suite("Stored runs", .timeLimit(.minutes(15)))
struct StoredRunTests {
    private static let asker = Agent("asker") { try await $0.ask("Approve?").input }

    private static func phase(named name: String) -> OpenRun.Phase {
        switch name {
        case "queued": .queued(due: nil, wasParked: false)
        case "executing": .executing(RunRecord.Claim(token: "lost", host: "gone", node: "gone"))
        default: .parked
        }
    }

    @Test(
        "a run that the dispatcher does not know continues, and the slot index lists it after the other runs",
        arguments: ["parked", "queued", "executing"])
    func unscheduled(phase: String) async throws {
        func runActor(_ engine: Engine) -> HandlerKind {
            let actor = UnschedulingActor(actor: RunActor(host: engine), phase: Self.phase(named: phase))
            return HandlerKind(name: SystemPath.run.rawValue, execution: .inline(actor))
        }
        try await TestMesh.with([Self.asker, RunTests.echo], replacing: [runActor]) { service, mesh async throws in
            let finished = try await service.finish("echo", session: "s").id
            let id = try await service.start("asker")
            try await eventually { try await service.record(of: id)?.open?.isParked == true }
            _ = try await service.actors.call(
                SystemPath.run(id), RunActor.Command.read(from: nil), entries: [UnschedulingActor.request],
                as: Ignored.self)

            // The attempt actor's answer gives a run that is not parked a further attempt, which parks it again.
            try await eventually { try await service.record(of: id)?.open?.isParked == true }
            _ = try await mesh.settledActors("run")
            let record = try #require(try await service.record(of: id))
            #expect(record.open?.isScheduled == (phase != "parked"))
            #expect(record.slot == 0)

            _ = try await service.questions.resume(id, with: Answer("yes"))
            #expect(try await service.end(of: id).view.output == "yes")
            var (listed, next) = ([String](), String?.none)
            repeat {
                let page = try await service.search.runs(RunFilter(), after: next, limit: 1)
                (listed, next) = (listed + page.runs.map(\.id), page.next)
            } while next != nil
            #expect(listed == [finished, id])
        }
    }

    @Test("a webhook that is stored in clear text opens without a key")
    func clearWebhook() async throws {
        let text = #"{"id":"w","url":"http://127.0.0.1:1/hook","headers":{"X-Token":"t"},"format":"run"}"#
        let stored = try JSON.decode(RunWebhook.self, from: text.utf8)
        // This mesh has no service that encrypts, so a request to one would throw.
        let mesh = InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha") { _ in nil }
        let opened = try await stored.opened(in: mesh)
        #expect(opened.id == "w" && opened.format == "run")
        #expect(opened.url == "http://127.0.0.1:1/hook")
        #expect(opened.headers == ["X-Token": "t"])
    }
}
