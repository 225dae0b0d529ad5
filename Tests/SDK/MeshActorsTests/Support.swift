import Logging
import MeshActors
import Synchronization
import Testing

struct Boom: Error, Equatable {}

/// What actors have done, in order.
final class Journal: Sendable {
    private let lines = Mutex<[String]>([])

    var all: [String] { self.lines.withLock { $0 } }
    func add(_ line: String) { self.lines.withLock { $0.append(line) } }
}

/// Holds tasks until it is opened.
final class Gate: Sendable {
    private let isOpen = Atomic(false)

    func open() { self.isOpen.store(true, ordering: .sequentiallyConsistent) }
    func wait() async throws {
        while !self.isOpen.load(ordering: .sequentiallyConsistent) { try await Task.sleep(for: .milliseconds(1)) }
    }
}

/// Counts its messages, runs the closure that each one is, and writes its hooks to a journal.
struct Probe: ActorBehavior {
    typealias Event = Int
    typealias Message = @Sendable (ActorContext<Probe>) async throws -> Void

    var journal = Journal()
    var supervision = Supervision.oneForOne()
    var stopPolicy = StopPolicy<Message>.never
    var onStart: Message = { _ in }
    var count = 0

    mutating func receive(_ message: Message, context: Context) async throws -> Int {
        self.count += 1
        try await message(context)
        return self.count
    }

    func started(context: Context) async throws {
        self.journal.add("started \(context.path)")
        try await self.onStart(context)
    }
    func stopped(context: Context) { self.journal.add("stopped \(context.path)") }
    func restarted(after error: any Error, context: Context) { self.journal.add("restarted \(context.path)") }
}

extension ActorRef<Probe> {
    func count() async throws -> Int { try await self.ask { _ in } }
    func fail() async { await #expect(throws: Boom()) { try await self.ask { _ in throw Boom() } } }
    func hold(_ gate: Gate) async throws { try await self.tell { _ in try await gate.wait() } }
}

struct Counter: ActorBehavior {
    var stopPolicy = StopPolicy<Int>.never
    var total = 0

    mutating func receive(_ amount: Int, context: Context) -> Int {
        self.total += amount
        return self.total
    }
}

func withSystem(_ configuration: ActorSystem.Configuration = .init(), _ body: (ActorSystem) async throws -> Void)
    async throws
{
    let system = ActorSystem(
        "s", configuration: configuration, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    do { try await body(system) } catch { Issue.record(error) }
    await system.shutdown()
}

func expect<Value>(
    _ code: ActorError.Code, sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Value
) async {
    let error = await #expect(throws: ActorError.self, sourceLocation: sourceLocation) { _ = try await body() }
    #expect(error?.code == code, sourceLocation: sourceLocation)
}

func eventually(sourceLocation: SourceLocation = #_sourceLocation, _ condition: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while try await !condition() {
        try #require(ContinuousClock.now < deadline, sourceLocation: sourceLocation)
        try await Task.sleep(for: .milliseconds(1))
    }
}
