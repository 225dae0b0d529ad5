import MeshAPI
import MeshCore
import MeshRuns
import MeshStore

@testable import MeshEngine

/// Generated agents, and the clients that start, signal, cancel and schedule them. A run's input is its program's number.
final class Workload: @unchecked Sendable {
    enum Operation {
        case step(Attempt.StepMode, milliseconds: Int)
        case sleep(milliseconds: Int)
        case receive
        case child(agent: String, program: Int)
        case parallel([[Operation]])
        case race([Operation])
    }

    struct Program {
        var operations: [Operation]
        var signals = 0
        /// Neither it nor an ancestor is canceled or has a timeout.
        var mustComplete = true
    }

    static let period = 2_000
    static let definitions = ["plain", "limited", "timed"].reduce(into: [String: ActorDefinition]()) { all, name in
        guard case let key = AgentCatalog.key(of: name), let path = try? PathPattern("/meshnode/" + key) else { return }
        all[key] = ActorDefinition(
            name: key, path: path, handler: .named(kind: "Test", spec: Array(name.utf8)), source: "")
    }

    /// The first is that of scheduled runs.
    private(set) var programs = [Program(operations: [])]
    /// The requests that have not succeeded yet.
    private(set) var pending: Set<Int> = []
    private var lastNumber = 0
    /// Some seeds have only the lazy steps of workers, which rely on the lease alone.
    private let modes: [Attempt.StepMode] = Scheduler.shared.chance(30) ? [.lazy] : [.plain, .once, .lazy]
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(in world: World) { self.world = world }

    var catalog: AgentCatalog {
        AgentCatalog([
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
            }
        ])
    }

    /// Returns the key and the value of each step, as the function saw them.
    private func perform(_ operations: [Operation], in run: RunContext, _ attempt: Attempt) async throws -> [JSONValue]
    {
        var seen: [JSONValue] = []
        for operation in operations {
            let step = run.start("step")
            var value = JSONValue.null
            switch operation {
            case .race(let branches):
                seen += try await run.race(branches) { try await self.perform([$0], in: $1, attempt) }
            case .step(let mode, let milliseconds):
                // Code between steps takes time too, in which the lease runs down.
                if self.scheduler.chance(self.modes.count == 1 ? 90 : 20) {
                    try await Task.sleep(for: .milliseconds(self.scheduler.draw(500...1_800)))
                }
                let end = try await attempt.execute(StepStart(step), mode: mode) { _ in
                    let execution = self.world.checks.executing(step.key, isOnce: mode == .once, in: attempt)
                    try await Task.sleep(for: .milliseconds(milliseconds))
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

    /// A run under the limit calls no limited agent, which would be a deadlock.
    private func generate(depth: Int, isLimited: Bool, mustComplete: Bool) -> Int {
        var signals = 0
        func operations(_ level: Int) -> [Operation] {
            (0..<self.scheduler.draw(1...(level == 0 ? 4 : 2))).map { _ in
                switch self.scheduler.draw(0...(self.modes.count == 1 ? 30 : 10)) {
                case 0: return .sleep(milliseconds: self.scheduler.pick([300, 1_500, 2_200, 3_000, 13_000]))
                case 1 where depth == 0, 2 where depth == 0:
                    signals += 1
                    return .receive
                case 3 where level < 2:
                    let isLimiting = !isLimited && self.scheduler.chance(40)
                    return .child(
                        agent: isLimiting ? "limited" : "plain",
                        program: self.generate(
                            depth: level + 1, isLimited: isLimited || isLimiting, mustComplete: mustComplete))
                case 4 where level == 0: return .parallel([operations(1), operations(1)])
                case 5 where level == 0:
                    let child = self.generate(depth: 2, isLimited: isLimited, mustComplete: false)
                    let step = Operation.step(.once, milliseconds: self.scheduler.draw(0...2_500))
                    return .race([
                        .sleep(milliseconds: self.scheduler.draw(0...3_000)), .child(agent: "plain", program: child),
                        step,
                    ])
                default:
                    return .step(
                        self.scheduler.pick(self.modes),
                        milliseconds: self.scheduler.draw(0...self.scheduler.pick([60, 2_500])))
                }
            }
        }
        let program = Program(operations: operations(depth), signals: signals, mustComplete: mustComplete)
        self.programs.append(program)
        return self.programs.count - 1
    }

    // MARK: Clients

    func begin() {
        let scheduler = self.scheduler
        for _ in 0..<scheduler.draw(2...4) {
            let (agent, isCanceled) = (
                scheduler.pick(["plain", "plain", "plain", "limited", "limited", "timed"]), scheduler.chance(15)
            )
            let index = self.generate(
                depth: 0, isLimited: agent == "limited", mustComplete: !isCanceled && agent != "timed")
            // Every other key names its partitions.
            let prefix = index.isMultiple(of: 2) ? "near-7c41e9b05d2a-1.3-" : ""
            let start = RunStart(
                agent: agent, input: .integer(index), session: scheduler.chance(35) ? "s" : nil,
                idempotencyKey: prefix + "\(index)")
            self.request {
                try await $0.start(start)
            } then: { id in
                self.world.checks.runs[id, default: .init()].program = index
                self.signal(id, 0..<self.programs[index].signals)
                if isCanceled { self.request { try await $0.cancel(id) } }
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

    /// Begins within a few seconds, and is repeated at other nodes until one try has succeeded.
    private func request<Value: Sendable>(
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
        self.scheduler.after(self.scheduler.draw(0...3_000), attempt)
    }
}
