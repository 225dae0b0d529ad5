import Foundation
import Mesh

/// The Swift side of `scripts/bench interfaces`. scripts/benchmarks/interface_worker.py has the same actor and agents.
struct TimedOperations {
    struct Order: Codable {
        var id: Int
        var customer: String
        var note: String
        var price: Double
        var paid: Bool
        var tags: [String]
    }

    struct Orders: Codable { var orders: [Order] }

    private struct Request: Decodable {
        var operation: String
        var key: String
    }

    private struct Given<Value: Decodable>: Decodable { var given: Value }

    private struct Outcome<Value: Encodable>: Encodable {
        var seconds: Double
        var cpu: Double
        var result: Value
    }

    private struct Stream: StreamingAgent {
        let name = "swift-stream"

        func execute(_ input: Orders, in run: RunContext) -> AsyncStream<String> {
            AsyncStream { continuation in
                for order in input.orders { continuation.yield(order.note) }
                continuation.finish()
            }
        }
    }

    private static let echo = FunctionAgent("swift-echo") { (given: Orders, _) in given }
    private static let steps = FunctionAgent("swift-steps") { (given: Orders, run) in
        var orders: [Order] = []
        for order in given.orders { orders.append(try await run.step("keep", input: order) { _ in order }) }
        return Orders(orders: orders)
    }
    private static let talk = FunctionAgent("swift-talk") { (text: String, run) in
        _ = try await run.history()
        return text
    }

    static var worker: MeshWorker { MeshWorker(agents: [echo, steps, Stream(), talk], actors: [Book()]) }

    let client: NodeClient

    /// Performs the request on each line of the standard input, and prints its outcome.
    func serve() async throws {
        while let line = readLine() {
            FileHandle.standardOutput.write(try await self.perform(Data(line.utf8)) + [UInt8(ascii: "\n")])
        }
    }

    private func perform(_ line: Data) async throws -> Data {
        let request = try JSONDecoder().decode(Request.self, from: line)
        let key = request.key
        switch request.operation {
        case "echo": return try await self.ask(Self.given(in: line) as Book.Echo, of: key)
        case "save": return try await self.ask(Self.given(in: line) as Book.Save, of: key)
        case "touch": return try await self.ask(Book.Touch(), of: key)
        case "insert": return try await self.ask(Self.given(in: line) as Book.Insert, of: key)
        case "select": return try await self.ask(Book.Select(), of: key)
        case "run": return try await self.ask(Self.echo, Self.given(in: line))
        case "steps": return try await self.ask(Self.steps, Self.given(in: line))
        case "talk": return try await self.ask(Self.talk, Self.given(in: line), session: key)
        case "state": return try await self.timed { try await self.book(key).watch().first { _ in true }?.orders }
        case "states": return try await self.timed { try await self.counts(onShelf: key) }
        case "list_runs": return try await self.timed { try await self.runs(ofBatch: key) }
        case "show": return try await self.timed { try await self.client.info(of: key).json["steps"]?.array?.count }
        case "stream":
            let input: Orders = try Self.given(in: line)
            return try await self.timed { try await self.streamedText(of: input) }
        default: throw AgentError(.invalidArgument, "there is no operation '\(request.operation)'")
        }
    }

    private static func given<Value: Decodable>(in line: Data) throws -> Value {
        try JSONDecoder().decode(Given<Value>.self, from: line).given
    }

    private func book(_ key: String) throws -> TypedActorRef<Book> { try self.client.actor(Book.self, "main", key) }

    private func ask(_ call: some ActorCall<Book>, of key: String) async throws -> Data {
        try await self.timed { try await self.book(key).ask(call) }
    }

    private func ask<Root: Agent>(_ agent: Root, _ input: Root.Input, session: String? = nil) async throws -> Data {
        try await self.timed { try await self.client.ask(agent, input, session: session) }
    }

    private func counts(onShelf shelf: String) async throws -> [Int] {
        try await self.client.actors(Book.self, shelf, nil).reduce(into: []) { $0.append(try $1.state.count) }
    }

    private func runs(ofBatch batch: String) async throws -> [String] {
        var (ids, after): ([String], String?) = ([], nil)
        repeat {
            let page = try await self.client.runs(matching: .init(labels: ["batch": batch]), limit: 500, after: after)
            ids += page.runs.map(\.id)
            after = page.next
        } while after != nil
        return ids
    }

    private func streamedText(of input: Orders) async throws -> String {
        var text = ""
        for try await event in try await self.client.run(Stream(), input) where event.kind == .chunk {
            text += try event.value(as: String.self)
        }
        return text
    }

    private func timed(_ work: () async throws -> some Encodable) async throws -> Data {
        let (began, ticks) = (ContinuousClock.now, clock())
        let result = try await work()
        let (seconds, cpu) = (began.duration(to: .now) / .seconds(1), Double(clock() - ticks) / Double(CLOCKS_PER_SEC))
        return try JSONEncoder().encode(Outcome(seconds: seconds, cpu: cpu, result: result))
    }
}

private struct Book: TypedActor {
    typealias Order = TimedOperations.Order

    struct Content: Codable {
        var orders: [Order] = []
        var count = 0
    }

    struct Echo: ActorMethod {
        var orders: [Order]

        func run(_ context: inout Book.Context) -> [Order] { self.orders }
    }

    struct Save: ActorMethod {
        var orders: [Order]

        func run(_ context: inout Book.Context) -> Int {
            context.state.orders = self.orders
            return context.state.orders.count
        }
    }

    struct Touch: ActorMethod {
        func run(_ context: inout Book.Context) -> Int {
            context.state.count += 1
            return context.state.count
        }
    }

    struct Insert: ActorMethod {
        var orders: [Order]

        func run(_ context: inout Book.Context) throws -> Int {
            for order in self.orders { try context[Book.rows].put(order.id, order) }
            return self.orders.count
        }
    }

    struct Select: ActorMethod {
        static let isReadOnly = true

        func run(_ context: inout Book.Context) async throws -> [Order] {
            try await context[Book.rows].list(limit: 1_000).map(\.value)
        }
    }

    static let path = "/swift-books/{shelf}/{key}"
    static let initialState = Content()
    static let rows = ActorTable<Int, Order>("rows")
    static let tables: [any AnyActorTable] = [rows]
    static let methods: [any ActorMethod.Type] = [Echo.self, Save.self, Touch.self, Insert.self, Select.self]
}
