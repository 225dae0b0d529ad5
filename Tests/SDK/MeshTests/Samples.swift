import Mesh

struct Doubler: Agent {
    let card = AgentCard(description: "Doubles a number.", tags: ["math"])

    func execute(_ number: Int, in run: RunContext) -> Int {
        run.progress("doubling")
        return 2 * number
    }
}

struct Failing: Agent {
    struct Refusal: Error {}

    func execute(_ number: Int, in run: RunContext) throws -> Int { throw Refusal() }
}

/// Waits until it is canceled. Each test gives it a number of its own.
struct Hanging: Agent {
    static let started = Shared<Set<Int>>([])
    static let ended = Shared<Set<Int>>([])
    private static let last = Shared(1_000)

    static func ticket() -> Int {
        self.last.change { last in
            last += 1
            return last
        }
    }

    func execute(_ ticket: Int, in run: RunContext) async throws -> Int {
        Self.started.change { _ = $0.insert(ticket) }
        defer { Self.ended.change { _ = $0.insert(ticket) } }
        try await Task.sleep(for: .seconds(600))
        return 0
    }
}

/// Streams the numbers below its input. For a negative input it streams 0, 1 and 2, and never ends.
struct Counting: StreamingAgent {
    func execute(_ count: Int, in run: RunContext) -> AsyncStream<Int> {
        AsyncStream { chunks in
            for number in 0..<(count < 0 ? 3 : count) { chunks.yield(number) }
            if count >= 0 { chunks.finish() } else { Self.endless.change { $0.append(chunks) } }
        }
    }

    private static let endless = Shared<[AsyncStream<Int>.Continuation]>([])
}

struct Cart: VirtualActor {
    static let path = "/carts/{user}"
    let initialState: [String] = []

    func receive(_ item: String, context: inout Context) throws -> [String] {
        context.state.append(item)
        guard !item.isEmpty else { throw Failing.Refusal() }
        return context.state
    }
}

let afterHanging = FunctionAgent("after_hanging") { (ticket: Int, _) in
    try await eventually("the sibling has started") { Hanging.started.value.contains(ticket) }
    return ticket
}

let failsAfterHanging = FunctionAgent("fails_after_hanging") { (ticket: Int, run) -> Int in
    _ = try await run.ask(afterHanging, ticket)
    throw AgentError("gave_up", "it gave up")
}

let combining = FunctionAgent("combining") { (number: Int, run) -> [Int] in
    let (doubled, counted) = try await run.zip(Doubler()(number), Counting()(2))
    let listed = try await run.sequence([Doubler()(1), AgentReference<Int, Int>("Doubler")(2)])
    return [doubled] + counted + listed + (try await run.traverse([5, 6, 7], through: Doubler(), concurrency: 2))
}

let racing = FunctionAgent("racing") { (ticket: Int, run) in
    try await run.race([Failing()(0), Hanging()(ticket), afterHanging(ticket)])
}

let failingSequence = FunctionAgent("failing_sequence") { (ticket: Int, run) in
    try await run.sequence([Hanging()(ticket), failsAfterHanging(ticket)])
}

let parent = FunctionAgent("parent") { (ticket: Int, run) in try await run.ask(Hanging(), ticket) }

let summing = FunctionAgent("summing") { (count: Int, run) in
    // A reader that leaves after the last chunk could cancel the child before it completes.
    try await run.stream(Counting(), count) { try await $0.prefix(count < 0 ? 3 : Int.max).reduce(0, +) }
}

let mistaken = FunctionAgent("mistaken") { (_: Int, run) -> [String?] in
    [
        await code { try await run.race([AgentCall<Int>]()) },
        await code { try await run.race([Failing()(0)]) },
        await code { try await run.ask(AgentReference<Int, Int>("nobody"), 0) },
        await code { try await run.ask(AgentReference<Int, String>("Doubler"), 0) },
        await code { try await run.ask(Hanging(), 0, timeout: .milliseconds(50)) },
        await code { try await run.step("throw") { _ -> Int in throw Failing.Refusal() } },
    ]
}

let approving = FunctionAgent("approving") { (text: String, run) in
    let draft = try await run.step("draft") { step in
        step.chunk(text)
        return text + "!"
    }
    return try await run.askPerson("Publish?", for: Bool.self) ? draft : "dropped"
}

let diverted = Shared<Set<Int>>([])

let arithmetic = Flow(Doubler()).map(expression: "input + 1", to: Int.self).filter("input < 100")
    .then(Flow(Failing()).fallback(to: Doubler()))
    .divert(to: FunctionAgent("side") { (number: Int, _) in diverted.change { $0.insert(number).inserted } })
    .map("spell") { "\($0)" }.named("arithmetic")

let merger = FunctionAgent("merger") { (proposals: Proposals<Int, Int>, _) in
    proposals.succeeded.reduce(proposals.failed.count, +)
}

let panel = Flow.mixture([
    MixtureLayer(proposers: [Doubler(), Failing(), Doubler()], aggregator: merger, quorum: 2),
    MixtureLayer(proposers: [Doubler()], aggregator: merger),
]).named("panel")

let tallying = FunctionAgent("tallying") { (seen: [Int], run) -> [Int] in
    guard seen.count < 3 else { return seen }
    try run.continueAsNew(with: seen + [await run.receive("add", as: Int.self)])
}

let impatient = FunctionAgent("impatient") { (_: Int, run) -> [String?] in
    let short = Duration.milliseconds(20)
    return [
        await code { try await run.receive("text", as: Int.self) },
        await code { try await Flow<Int, Int>.receive("never", timeout: short).execute(0, in: run) },
        await code { try await run.step("slow", timeout: short) { _ in try await Hanging().execute(0, in: run) } },
        await code { try await run.withTimeout(short) { try await $0.receive("never", as: Int.self) } },
        await code { try await run.step("never", retry: RetryPolicy(attempts: 0)) { _ in 0 } },
    ]
}

let persistent = FunctionAgent("persistent") { (_: Int, run) in
    let keys = Shared<[String]>([])
    return try await run.step("flaky", retry: RetryPolicy(attempts: 5, delay: .milliseconds(5))) { step in
        keys.change { $0.append(step.idempotencyKey) }
        if keys.value.count > 1 { step.chunk("text") }
        guard keys.value.count == 3 else { throw Failing.Refusal() }
        return keys.value
    }
}

let undone = Shared<[Int: [String]]>([:])

/// The hotel, which loses a race, cannot be undone.
/// Books a room, has a child book the next, books again, and fails at the top.
struct Touring: Agent {
    let undoesOnFailure = true

    func execute(_ plan: [Int], in run: RunContext) async throws -> Int {
        let (ticket, depth) = (plan[0], plan[1])
        for name in ["first \(depth)", "last \(depth)"] {
            try await run.step("book") { _ in
                name
            } undo: { booked, _ in
                undone.change { $0[ticket, default: []].append(booked) }
            }
            if name == "first 0" { _ = try await run.ask(self, [ticket, 1]) }
        }
        if depth == 0 { throw Failing.Refusal() }
        return depth
    }
}

let booking = FunctionAgent("booking") { (ticket: Int, run) in
    @Sendable func book(_ name: String, in run: RunContext) async throws {
        try await run.step("book", retry: RetryPolicy(attempts: 2, delay: .zero)) { _ in
            name
        } undo: { booked, _ in
            undone.change { $0[ticket, default: []].append(booked) }
            if booked == "hotel" { throw Failing.Refusal() }
        }
    }
    try await book("flight", in: run)
    let isBooked = Shared(false)
    _ = try await run.race([true, false]) { isLoser, branch in
        guard isLoser else {
            return try await branch.step("win") { _ in
                try await eventually("the hotel is booked") { isBooked.value }
                return 0
            }
        }
        try await book("hotel", in: branch)
        isBooked.change { $0 = true }
        try await branch.sleep(for: .seconds(600))
        return 1
    }
    try await book("car", in: run)
    return try await run.ask(Hanging(), ticket)
}

let reading = FunctionAgent("reading") { (_: String, run) in
    Dictionary(uniqueKeysWithValues: try await run.files().map { ($0.name, $0.bytes) })
}

let tagged = FunctionAgent("tagged") { (_: Int, run) -> [String?] in
    _ = try await run.receive("go", as: Bool.self)
    return [run.user, run.labels["batch"]]
}

let samples: [any Agent] = [
    Doubler(), Failing(), Hanging(), Counting(), afterHanging, failsAfterHanging, combining, racing, failingSequence,
    parent, summing, mistaken, approving, arithmetic, panel, tallying, impatient, persistent, booking, Touring(),
    tagged, reading,
]
