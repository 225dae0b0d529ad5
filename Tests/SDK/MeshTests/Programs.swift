import Mesh

struct SeededRandom: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        self.state = self.state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return self.state ^ self.state >> 29
    }
}

/// A concurrent function whose tasks write all that they see into one list.
indirect enum Program: Sendable {
    case step, failingStep, sleep, child, signal, flow, history
    case stream(leavesEarly: Bool)
    case steps([Program])
    case all([Program])
    case race([Program], RunContext.RaceEnd)
    case timeout(Program)
    /// These share one context.
    case group([Program], cancels: Bool)
    case asyncLet(Program, Program)

    init(seed: UInt64) {
        var random = SeededRandom(state: seed)
        self = .asyncLet(Program(depth: 2, &random), Program(depth: 2, &random))
    }

    private init(depth: Int, _ random: inout SeededRandom) {
        let flag = Bool.random(using: &random)
        var choices: [Program] = [
            .step, .step, .failingStep, .sleep, .child, .signal, .flow, .history, .stream(leavesEarly: flag),
        ]
        if depth > 0 {
            let parts: [Program] = [
                .steps([Program(depth: depth - 1, &random), .step]), Program(depth: depth - 1, &random),
            ]
            choices = [
                .steps(parts), .all(parts), .race(parts, flag ? .firstSuccess : .firstOutcome), .timeout(parts[0]),
                .group(parts, cancels: flag), .asyncLet(parts[0], parts[1]),
            ]
        }
        self = choices[Int.random(in: choices.indices, using: &random)]
    }

    func run(_ run: RunContext, _ seen: Shared<[String]>) async throws {
        @Sendable func see(_ value: Any) { seen.change { $0.append("\(value)") } }
        do {
            switch self {
            case .step: see(try await run.step("work") { $0.key })
            case .failingStep: try await run.step("work") { step -> Int in throw AgentError("refused", step.key) }
            case .sleep: see(try await run.sleep(for: .milliseconds(5)))
            case .child: see(try await run.ask(Doubler(), seen.value.count))
            case .signal: see(try await run.receive("item", as: Int.self))
            case .history: see(try await run.history())
            case .flow:
                let flow = Flow<Int, Int>.race([Flow(Doubler()).then(Doubler()), Flow(Doubler())])
                see(try await flow.execute(seen.value.count, in: run))
            case .stream(let leavesEarly):
                try await run.stream(Counting(), 3) { chunks in
                    for try await chunk in chunks.prefix(leavesEarly ? 2 : 9) {
                        see("chunk \(chunk)")
                        if chunk == 0 { try await Program.step.run(run, seen) }
                    }
                }
            case .steps(let parts): for part in parts { try await part.run(run, seen) }
            case .all(let parts): see(try await run.all(parts) { try await $0.run($1, seen) })
            case .race(let parts, let end): see(try await run.race(parts, until: end) { try await $0.run($1, seen) })
            case .timeout(let part): try await run.withTimeout(.milliseconds(20)) { try await part.run($0, seen) }
            case .group(let parts, let cancels):
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for part in parts { group.addTask { try await part.run(run, seen) } }
                    try await group.next()
                    see("first")
                    if cancels { group.cancelAll() }
                }
            case .asyncLet(let first, let second):
                async let other: Void? = try? first.run(run, seen)
                try? await second.run(run, seen)
                await other
            }
        } catch {
            see((error as? AgentError)?.message ?? "canceled")
            throw error
        }
    }
}
