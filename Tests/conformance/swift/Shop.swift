import Mesh

// The Swift side of Tests/processes/workers/test_swift_actors.py.

/// Its code is in Python.
enum Stock: ActorInterface { static let path = "/stock/{item}" }

struct Take: ActorCall {
    typealias Actor = Stock
    typealias Reply = Int
    var count: Int
}

/// Notes what it hears from the stock and from runs.
struct Order: TypedActor {
    struct Notes: Codable { var heard: [String] = [] }

    static let path = "/orders/{id}"
    static let initialState = Notes()
    static let methods: [any ActorMethod.Type] = [Reserve.self, Launch.self, Note.self, Peek.self]
    static let privateMethods = [Heard.self]
    static let isWatchable = true
}

struct Reserve: ActorCommand {
    var item: String
    var count: Int

    func run(_ context: inout Order.Context) throws {
        try context.send(Take(count: self.count), to: self.item, onReply: Heard(), onError: Heard())
    }
}

struct Launch: ActorMethod {
    var count: Int

    func run(_ context: inout Order.Context) throws -> String {
        try context.start(Checkout(), self.count, onReply: Heard(), onError: Heard())
    }
}

struct Note: ActorCommand {
    var text: String

    func run(_ context: inout Order.Context) { context.state.heard.append(self.text) }
}

struct Peek: ActorMethod {
    static let isReadOnly = true

    var clears: Bool?

    func run(_ context: inout Order.Context) -> [String] {
        if self.clears == true { context.state.heard = [] }
        return context.state.heard
    }
}

struct Heard: ActorCommand {
    func run(_ context: inout Order.Context) throws {
        let text = try context.error?.code ?? "\(context.reply(as: Int.self))"
        context.state.heard.append(text)
    }
}

/// A virtual actor without `timerFired`.
struct Echo: VirtualActor {
    static let path = "/echoes/{id}"
    let initialState = 0

    func receive(_ message: JSONValue, context: inout Context) throws -> Int {
        if message == "timer" { try context.setTimer("lost", after: .zero) }
        if message == "fail" { throw AgentError("broken", "it is broken", hint: "fix it", details: ["part": 7]) }
        context.state += 1
        return context.state
    }
}

/// Its first try is refused the second request, and refills the stock.
let insist = FunctionAgent("insist") { (key: String, run) in
    try await run.step("take", retry: RetryPolicy(attempts: 2)) { _ in
        let stock = try NodeClient().actor(Stock.self, key)
        let left = try await stock.ask(Take(count: 1))
        do { return [left, try await stock.ask(Take(count: 10))] } catch {
            try await stock.ask(Take(count: -5))
            throw error
        }
    }
}

/// Calls actors as steps.
struct Checkout: Agent {
    func execute(_ count: Int, in run: RunContext) async throws -> Int {
        let left = try await run.actor(Stock.self, "of runs").ask(Take(count: count))
        try await run.actor(Order.self, "of runs").tell(Note(text: "sold"), after: .milliseconds(10))
        try await run.actor(Echo.self, "of runs").ask("sold")
        return left
    }
}

/// Uses the typed client, and returns what it has seen.
let browse = FunctionAgent("browse") { (key: String, run) in
    try await run.step("browse") { _ in
        let client = try NodeClient()
        var seen = ["\(try await client.actor(Stock.self, key).ask(Take(count: 1)))"]
        do { try await client.actor(Stock.self, key).ask(Take(count: 99)) } catch let error as AgentError {
            seen += [error.code, error.hint]
        }
        let order = try client.actor(Order.self, key)
        for try await notes in order.watch() {
            guard notes.heard.isEmpty else { return seen + notes.heard }
            try await order.tell(Note(text: "later"), after: .milliseconds(50), key: "once")
        }
        return seen
    }
}

/// Uses a client outside its steps, before and after it waits for a person.
let hasty = FunctionAgent("hasty") { (key: String, run) async throws -> [Int] in
    let client = try NodeClient()
    let first = try await client.actor(Stock.self, key).ask(Take(count: 1))
    try await client.actor(Order.self, key).tell(Note(text: "\(ContinuousClock.now)"))
    _ = try await run.askPerson("Go on?", for: Bool.self)
    return [first, try await client.actor(Stock.self, key).ask(Take(count: 1))]
}
