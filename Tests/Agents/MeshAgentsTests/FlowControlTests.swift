import Logging
import MeshAPI
import MeshCore
import MeshRuns
import MeshStore
import Testing

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors

/// Run actors and gates, with the order of their messages and the time in the test's hands.
private struct Actors {
    let engine = Engine(
        mesh: InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha") { _ in nil }, catalog: AgentCatalog([:]),
        logger: Logger(label: "test"))
    var now: UInt64 = 1_000
    var states: [ActorPath: ActorState] = [:]
    var letters: [(from: ActorPath, to: ActorPath, body: [UInt8])] = []
    var timers: [(path: ActorPath, name: String, due: UInt64, body: [UInt8])] = []
    var runs: [String: RunRecord] = [:]
    /// Plants a bug.
    var change: (GateActor.Command) -> GateActor.Command = { $0 }

    static let request = RunRequest(
        agent: "a", input: .null, variables: [:], definition: StoredAgent(kind: "Test", spec: "a"),
        retention: .seconds(86_400))

    mutating func send(_ command: RunActor.Command, to run: String) throws {
        try self.turn(SystemPath.run(run), JSON.encode(command))
    }

    mutating func claim(_ run: String) throws {
        let dispatch = self.runs[run]?.open?.dispatch ?? 0
        try self.send(.claim(dispatch: dispatch, token: "t", host: "h", node: "n"), to: run)
    }

    /// Messages keep their order only between two actors.
    mutating func deliverOne(using random: inout RandomSource) throws {
        guard let some = self.letters.randomElement(using: &random),
            let index = self.letters.firstIndex(where: { $0.from == some.from && $0.to == some.to })
        else { return }
        let letter = self.letters.remove(at: index)
        try self.turn(letter.to, letter.body)
    }

    mutating func advance(by milliseconds: UInt64) throws {
        self.now += milliseconds
        while let index = self.timers.firstIndex(where: { $0.due <= self.now }) {
            let timer = self.timers.remove(at: index)
            try self.turn(timer.path, timer.body)
        }
    }

    private mutating func turn(_ path: ActorPath, _ body: [UInt8]) throws {
        var turn = ActorTurn(path: path, now: self.now, state: self.states[path] ?? ActorState())
        if path.segments[1] == "run" {
            try RunActor(host: self.engine).handle(JSON.decode(from: body), in: &turn)
            self.runs[turn.runID] = try turn.load(RunActor.recordKey, as: RunRecord.self)
        } else if path.segments[1] == "limit" {
            try GateActor.limit.handle(self.change(JSON.decode(from: body)), in: &turn)
        }
        self.states[path] = turn.state
        self.letters += turn.answer.sendings.map { (path, $0.path, $0.body) }
        for timer in turn.answer.timers {
            self.timers.removeAll { $0.path == path && $0.name == timer.name }
            guard case .once(.after(let pause)) = timer.rhythm else { continue }
            self.timers.append((path, timer.name, self.now + pause, timer.body))
        }
    }
}

@Suite struct FlowControlTests {
    private enum Violation: Error { case rate, concurrency, delay, leftOver }

    /// 24 runs of three users, at 3/s and two at once for each user. The worker comes and goes.
    private func search(seed: UInt64, planting bug: @escaping (GateActor.Command) -> GateActor.Command) throws {
        var (actors, random) = (Actors(change: bug), RandomSource(seed: seed))
        var agent = Agent(AgentContract(name: "a"), concurrencyMax: 2) { $0.input }
        agent.flowControl = try FlowControl(rate: "3/s", key: "user", hasLimit: true) { _, _ in CancellationError() }
        var (starts, earliest) = ([UInt64](), [String: UInt64]())
        for round in 0..<8_000 {
            try actors.advance(by: .random(in: 0...20, using: &random))
            if Bool.random(using: &random) { try actors.deliverOne(using: &random) }
            let (id, draw) = ("r\(Int.random(in: 0..<24, using: &random))", Int.random(in: 0..<100, using: &random))
            guard let run = actors.runs[id] else {
                var request = Actors.request
                request.gates = try agent.gates(at: "a", in: actors.engine)
                (request.tags, request.delay) = (RunTags(user: "u\(draw % 3)"), draw < 20 ? 5_000 : nil)
                earliest[id] = actors.now + (request.delay ?? 0)
                try actors.send(.start(request), to: id)
                continue
            }
            switch run.open?.phase {
            case .queued where round / 300 % 3 > 0:
                try actors.claim(id)
                if run.attempts == 0 { starts.append(actors.now) }
                if starts.count(where: { $0 + 1_000 > actors.now }) > 3 { throw Violation.rate }
                if actors.now < earliest[id] ?? 0 { throw Violation.delay }
                let executing = actors.runs.values.count { $0.tags == run.tags && $0.open?.claim != nil }
                if executing > 2 { throw Violation.concurrency }
            case .executing where draw < 5: try actors.send(.release(token: "t", .yielded), to: id)
            case .executing where draw < 30:
                try actors.send(.finish(attempt: run.attempts, end: RunEnd(status: .completed)), to: id)
            case .some where draw == 99 && round < 600: try actors.send(.cancel, to: id)
            default: break
            }
        }
        guard actors.runs.values.allSatisfy({ $0.open == nil }),
            actors.states.values.allSatisfy({ $0[GateActor.key] == nil })
        else { throw Violation.leftOver }
    }

    @Test("a rate, a limit by key and delays hold, and every run ends", arguments: 0..<8 as Range<UInt64>)
    func limitsHold(seed: UInt64) throws { try self.search(seed: seed) { $0 } }

    @Test("the search catches a rate that forgets a start, and a limit that is one too wide")
    func plantedBugs() {
        #expect(throws: Violation.rate) {
            for seed in 0..<8 as Range<UInt64> {
                try self.search(seed: seed) { if case .began("r1") = $0 { .leave(run: "r1") } else { $0 } }
            }
        }
        #expect(throws: Violation.concurrency) {
            for seed in 0..<8 as Range<UInt64> {
                try self.search(seed: seed) {
                    if case .enter(let run, 2, _, _, _, _, _, _) = $0 { .enter(run: run, capacity: 3) } else { $0 }
                }
            }
        }
    }

    @Test("an agent's timeout counts neither a delay, nor a wait for a worker or a person")
    func timeout() throws {
        var (actors, request) = (Actors(), Actors.request)
        (request.ownTimeout, request.delay) = (1_000, 5_000)
        try actors.send(.start(request), to: "r")
        for _ in 0..<2 { try actors.advance(by: 5_000) }
        try actors.claim("r")
        try actors.advance(by: 300)
        try actors.send(.release(token: "t", .interrupted), to: "r")
        try actors.advance(by: 5_000)
        try actors.claim("r")
        let question = Question(id: "q", prompt: "", schema: [:], run: "child", agent: "b", step: "s", deadline: nil)
        try actors.send(.asked(question), to: "r")
        try actors.advance(by: 5_000)
        try actors.send(.settled(questions: ["q"]), to: "r")
        try actors.advance(by: 699)
        #expect(actors.runs["r"]?.open?.claim != nil && actors.runs["r"]?.open?.stop == nil)
        try actors.advance(by: 1)
        #expect(actors.runs["r"]?.open?.stop?.error?.code == "timeout")
    }

    @Test("an invalid rate is refused", arguments: ["", "5", "/s", "0/s", "-1/s", "1.5/s", "5/ms", "5/0s", "1/366d"])
    func invalidRate(text: String) { #expect(RunRate(rawValue: text) == nil) }
}
