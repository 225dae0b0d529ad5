import MeshAPI
import MeshCore
import MeshPlacement
import MeshRuns
import MeshStore

@testable import MeshEngine
@testable import MeshJournal

/// Generated agents, and the clients that start, signal, cancel and schedule them. A run's input is its program's number.
final class Workload: Scenario, @unchecked Sendable {
    static let period = 2_000
    /// In milliseconds: all runs must have ended by then.
    private static let deadline = 400_000

    let contracts: [JSONValue] = [
        ["name": "worker", "source": "s"], ["name": "worker-timed", "source": "s", "timeout_ms": 1_500],
        ["name": "worker-undoing", "source": "s", "undo_on_failure": true],
    ]
    private(set) lazy var definitions = [String: ActorDefinition](
        agents: ["plain", "limited", "timed"].map { ($0, "Test", Array($0.utf8)) }, contracts: self.contracts)
    private(set) var programs: Programs
    /// The requests that have not succeeded yet.
    private(set) var pending: Set<Int> = []
    private var lastNumber = 0
    /// The programs whose runs are canceled, until one of their steps has brought that forward.
    private var canceled: Set<Int> = []
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(in world: World) { (self.world, self.programs) = (world, Programs(hasWorkers: world.cast != .nodes)) }

    var catalog: AgentCatalog {
        AgentCatalog([
            WorkerRegistry.kind: { try WorkerRegistry.agent(from: $0) },
            "Test": { spec in
                let name = String(decoding: spec, as: UTF8.self)
                return Agent(
                    AgentContract(name: name), timeout: name == "timed" ? .seconds(4) : nil,
                    concurrencyMax: name == "limited" ? 1 : nil
                ) { run in
                    guard let attempt = run.host as? Attempt, let index = run.input.integer else {
                        throw CancellationError()
                    }
                    self.world.checks.entered(attempt)
                    return .array(try await self.perform(self.programs[index].operations, in: run, attempt))
                }
            },
        ])
    }

    /// Returns the key and the value of each step, as the function saw them.
    private func perform(_ operations: [Program.Operation], in run: RunContext, _ attempt: Attempt) async throws
        -> [JSONValue]
    {
        var seen: [JSONValue] = []
        for operation in operations {
            let step = run.start("step")
            var value = JSONValue.null
            switch operation {
            case .race(let branches):
                seen += try await run.race(branches) { try await self.perform([$0], in: $1, attempt) }
            case .step(let planned):
                // Code between steps takes time too, in which the lease runs down.
                if planned.delay > 0 { try await Task.sleep(for: .milliseconds(planned.delay)) }
                let end = try await attempt.execute(StepStart(step), mode: planned.mode) { _ in
                    let execution = self.world.checks.executing(step.key, isOnce: planned.mode == .once, in: attempt)
                    try await Task.sleep(for: .milliseconds(planned.milliseconds))
                    return .integer(execution)
                }
                if let error = end.error, !error.has(.outcomeUnknown) { throw error }
                value = end.result?.value ?? .null
            case .sleep(let milliseconds):
                self.world.checks.runs[run.id, default: .init()].sleeps[step.key] = UInt64(milliseconds)
                try await run.sleep(for: .milliseconds(milliseconds), key: step.key)
            case .receive:
                value = try await attempt.receive("s", timeout: nil, as: run.start("signal", name: "s", key: step.key))
            case .child(let agent, let program): value = try await run.call(agent, .integer(program), key: step.key)
            case .parallel(let branches):
                seen += try await run.all(branches) { try await self.perform($0, in: $1, attempt) }.joined()
            }
            seen.append([.string(step.key), value])
        }
        return seen
    }

    func execution(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker) -> any Execution
    {
        SimulatedExecution(id, start, on: link, of: worker, in: self.world)
    }

    // MARK: Checks

    var totals: [(name: String, count: Int)] {
        let checks = self.world.checks
        let attempts = checks.runs.values.reduce(0) { $0 + $1.attempts }
        return [("runs", checks.runs.count), ("attempts", attempts), ("steps", checks.executions)]
            + Checks.Event.allCases.map { ($0.rawValue, checks.counts[$0] ?? 0) }
    }

    func observe(_ path: ActorPath, _ state: ActorState) { self.world.checks.observe(path, state) }

    func judgeIfSettled() -> Bool {
        guard let unsettled = self.world.checks.unsettled else {
            self.world.checks.judgeResults()
            return true
        }
        self.world.checks.require(self.scheduler.now < 1_000 * Self.deadline, .everyRunEnds, unsettled)
        return false
    }

    // MARK: Clients

    func begin() {
        let scheduler = self.scheduler
        for _ in 0..<scheduler.draw(2...4) {
            let (agent, index, isCanceled) = self.programs.addRoot()
            if isCanceled { self.canceled.insert(index) }
            // Every other key names its partitions, and the others name the session.
            let prefix = index.isMultiple(of: 2) ? "near-7c41e9b05d2a-1.3-" : SessionKey.prefix + "s/"
            let start = RunStart(
                agent: agent, input: .integer(index), session: scheduler.chance(35) ? "s" : nil,
                idempotencyKey: prefix + "\(index)")
            self.request {
                try await $0.start(start)
            } then: { id in
                self.world.checks.runs[id, default: .init()].program = index
                self.signal(id, 0..<self.programs[index].signals)
                if isCanceled { self.cancel(id, within: 3_000) }
            }
        }
        guard scheduler.chance(20) else { return }
        self.command(
            #"{"set":{"agent":"plain","input":0,"every_ms":\#(Self.period),"overlap":"allow","catch_up_ms":3600000}}"#)
        self.request { _ in
            while self.world.checks.dueTimes.count < 3 { try await Task.sleep(for: .seconds(1)) }
        } then: {
            self.command(#"{"cancel":true}"#)
        }
    }

    /// A cancel at a random time seldom crosses the frames of a step. Returns true if the run's cancel comes now instead.
    func cancelsEarly(_ id: String, program: Int) -> Bool {
        guard self.scheduler.chance(40), self.canceled.remove(program) != nil else { return false }
        self.cancel(id, within: self.scheduler.pick([0, 60, 300]))
        return true
    }

    private func cancel(_ id: String, within milliseconds: Int) {
        self.request(within: milliseconds) {
            // The checks know of no run that takes over the journal of a failed one.
            try await $0.cancelIfOpen(id)
        } then: { _ in
            self.world.note("the cancel of \(id) has answered")
            self.world.checks.runs[id]?.hasCancelAnswered = true
            self.world.checks.counts[.canceled, default: 0] += 1
        }
    }

    /// Directly, as a request with an idempotency key would arrive: a repeated `set` would be another schedule.
    private func command(_ text: String) {
        guard let path = try? ActorPath("/meshnode/schedule/s") else { return }
        self.world.partitions.tell(Array(text.utf8), to: path)
    }

    private func signal(_ id: String, _ numbers: Range<Int>) {
        guard let number = numbers.first else { return }
        self.request { service in
            do {
                _ = try await service.signal(id, name: "s", input: .integer(number), idempotencyKey: "\(number)")
            } catch let error as MeshError where error.code == .conflict {}
        } then: {
            self.signal(id, numbers.dropFirst())
        }
    }

    /// It is repeated at other nodes until one try has succeeded.
    private func request<Value: Sendable>(
        within milliseconds: Int = 3_000,
        _ body: @escaping @Sendable (AgentService) async throws -> Value,
        then next: @escaping @Sendable (Value) -> Void = { _ in }
    ) {
        self.lastNumber += 1
        let number = self.lastNumber
        self.pending.insert(number)
        func attempt() {
            guard self.pending.contains(number), !self.world.isOver else { return }
            self.scheduler.after(4_000, attempt)
            self.scheduler.pick(self.world.nodes).spawn { engine in
                guard let value = try? await body(engine.service(for: .admin)), self.pending.remove(number) != nil
                else { return }
                next(value)
            }
        }
        self.scheduler.after(self.scheduler.draw(0...milliseconds), attempt)
    }
}
