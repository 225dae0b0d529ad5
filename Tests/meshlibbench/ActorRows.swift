internal import FoundationEssentials
internal import MeshActors

private struct Counter: ActorBehavior {
    var stopPolicy = StopPolicy<Int>.never
    var total = 0

    mutating func receive(_ amount: Int, context: Context) -> Int {
        self.total += amount
        return self.total
    }
}

private struct Link: ActorBehavior {
    let next: ActorRef<Link>?

    func receive(_ hops: Int, context: Context) async throws -> Int { try await self.next?.ask(hops + 1) ?? hops + 1 }
}

private struct PassThrough: ActorMiddleware {
    func receive(_ envelope: Envelope, at path: String, next: MiddlewareChain) async throws -> any Sendable {
        try await next(envelope.message)
    }
}

extension Row {
    private init(
        _ name: String, operations: Int, _ round: @escaping @Sendable (ActorSystem) async throws -> Duration
    ) {
        self.init(name: name, operations: operations) {
            let system = ActorSystem()
            let time = try await round(system)
            await system.shutdown()
            return time
        }
    }

    /// Messages to one actor, until it has handled the last. Its mailbox can hold them all.
    static let tell = Row("tell", operations: 50_000) { system in
        let counter = try await system.spawn(mailbox: .bounded(50_001)) { Counter() }
        return try await timed(expecting: 50_000) {
            for _ in 0..<50_000 { try await counter.tell(1) }
            return try await counter.ask(0)
        }
    }

    /// Asks of one actor, one after another.
    static let ask = Row("ask", operations: 5000) { system in
        let counter = try await system.spawn { Counter() }
        return try await timed(expecting: 5000) {
            for _ in 1..<5000 { _ = try await counter.ask(1) }
            return try await counter.ask(1)
        }
    }

    /// The same as `ask`, through one middleware that does nothing.
    static let middleware = Row("middleware", operations: 5000) { system in
        let counter = try await system.spawn(middleware: [PassThrough()]) { Counter() }
        return try await timed(expecting: 5000) {
            for _ in 1..<5000 { _ = try await counter.ask(1) }
            return try await counter.ask(1)
        }
    }

    /// A percentile of the time that one ask takes.
    static func askLatency(percentile: Int) -> Row {
        Row("ask-p\(percentile)", operations: 1) { system in
            let counter = try await system.spawn { Counter(total: 1) }
            return try await latency(percentile: percentile) { try await counter.ask(0) }
        }
    }

    /// Hops in a chain of 100 actors, each of which asks the next.
    static let chain = Row("chain", operations: 5000) { system in
        var head = try await system.spawn { Link(next: nil) }
        for _ in 1..<100 { head = try await system.spawn { [head] in Link(next: head) } }
        return try await timed(expecting: 5000) {
            var hops = 0
            for _ in 0..<50 { hops += try await head.ask(0) }
            return hops
        }
    }

    /// 100 messages to each of 1,000 actors in turn, until all are handled.
    static let fanOut = Row("fan-out", operations: 100_000) { system in
        var counters: [ActorRef<Counter>] = []
        for _ in 0..<1000 { counters.append(try await system.spawn { Counter() }) }
        return try await timed(expecting: 100_000) {
            for counter in counters { for _ in 0..<100 { try await counter.tell(1) } }
            var total = 0
            for counter in counters { total += try await counter.ask(0) }
            return total
        }
    }

    /// Starts of 5,000 named actors.
    static let spawn = Row("spawn", operations: 5000) { system in
        try await timed(expecting: 5000) {
            var alive = 0
            for number in 0..<5000 { alive += try await system.spawn("a\(number)") { Counter() }.isAlive ? 1 : 0 }
            return alive
        }
    }
}

/// The resident memory that each of 100,000 actors adds. Each has handled messages, and has an idle timer.
@concurrent func bytesPerIdleActor() async throws -> Int {
    func residentBytes() throws -> Int {
        let lines = try String(contentsOfFile: "/proc/self/status", encoding: .utf8).split(separator: "\n")
        guard let line = lines.first(where: { $0.hasPrefix("VmRSS:") }), let size = Int(line.filter(\.isNumber)) else {
            throw WrongResult(description: "/proc/self/status has no VmRSS")
        }
        return size * 1024
    }

    let system = ActorSystem()
    let count = 100_000
    let before = try residentBytes()
    for number in 0..<count {
        let counter = try await system.spawn("actor-\(number)") { Counter(stopPolicy: .afterIdle(.seconds(600))) }
        for _ in 0..<3 { try await counter.tell(1) }
        _ = try await counter.ask(0)
    }
    return (try residentBytes() - before) / count
}
