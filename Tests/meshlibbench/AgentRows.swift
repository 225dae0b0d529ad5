internal import Mesh
internal import MeshActors

private struct AddOne: Agent {
    func execute(_ number: Int, in run: RunContext) -> Int { number + 1 }
}

private struct Sequencer: Agent {
    func execute(_ count: Int, in run: RunContext) async throws -> Int {
        try await run.sequence((0..<count).map { AddOne()($0) }).count
    }
}

private struct Traverser: Agent {
    func execute(_ count: Int, in run: RunContext) async throws -> Int {
        try await run.traverse(Array(0..<count), through: AddOne()).count
    }
}

private struct Counting: StreamingAgent {
    func execute(_ count: Int, in run: RunContext) -> AsyncStream<Int> {
        AsyncStream { chunks in
            for number in 0..<count { chunks.yield(number) }
            chunks.finish()
        }
    }
}

/// Runs an agent for each message. The peer's agents are actors, so a call must pass a mailbox here too.
private struct AgentActor<Hosted: Agent<Int, Int>>: ActorBehavior {
    let agent: Hosted
    let system = AgentSystem()

    func receive(_ input: Int, context: Context) async throws -> Int { try await self.system.ask(self.agent, input) }
}

/// Gives `measure` a function that calls the agent through a mailbox.
private func behindMailbox(
    _ agent: some Agent<Int, Int>,
    measure: (_ call: @escaping @Sendable (Int) async throws -> Int) async throws -> Duration
) async throws -> Duration {
    let system = ActorSystem()
    let host = try await system.spawn { AgentActor(agent: agent) }
    let time = try await measure { try await host.ask($0) }
    await system.shutdown()
    return time
}

extension Row {
    private init(_ name: String, operations: Int, _ round: @escaping @Sendable (AgentSystem) async throws -> Int) {
        self.init(name: name, operations: operations) {
            let system = AgentSystem()
            return try await timed(expecting: operations) { try await round(system) }
        }
    }

    private init(_ name: String, asking agent: some Agent<Int, Int>, _ input: Int, times: Int, operations: Int) {
        self.init(name: name, operations: operations) {
            try await behindMailbox(agent) { call in
                try await timed(expecting: operations) {
                    var total = 0
                    for _ in 0..<times { total += try await call(input) }
                    return total
                }
            }
        }
    }

    static let agentAsk = Row("agent-ask", asking: AddOne(), 0, times: 2_000, operations: 2_000)
    /// An operation is one child.
    static let sequence = Row("sequence", asking: Sequencer(), 50, times: 10, operations: 500)
    static let traverse = Row("traverse", asking: Traverser(), 100, times: 5, operations: 500)

    /// A percentile of the time that one call of an agent takes.
    static func agentAskLatency(percentile: Int) -> Row {
        Row(name: "agent-ask-p\(percentile)", operations: 1) {
            try await behindMailbox(AddOne()) { call in
                try await latency(percentile: percentile) { try await call(0) }
            }
        }
    }

    /// The chunks of one run, read as its events.
    static let stream = Row("stream", operations: 200) { system in
        try await system.run(Counting(), 200).reduce(0) { $0 + ($1.kind == .chunk ? 1 : 0) }
    }

    /// Runs one after another, each read to its last event.
    static let run = Row("run", operations: 200) { system in
        var completed = 0
        for _ in 0..<200 {
            for try await event in try system.run(AddOne(), 0) where event.kind == .completed { completed += 1 }
        }
        return completed
    }
}
