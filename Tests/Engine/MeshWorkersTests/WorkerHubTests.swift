import Logging
import MeshAPI
import MeshCore
import MeshPlacement
import MeshWorkers
import Synchronization
import Testing

/// Nodes in one process that reach each other's services.
final class Nodes: Sendable {
    struct Node: MeshClient {
        let localNode: NodeID
        let nodes: Nodes
        let meshVersion = MeshVersion.current
        let isDraining = false

        var members: [NodeID] { self.nodes.services.withLock { $0.keys.sorted() } }
        func name(of node: NodeID) -> String { "n\(node.low)" }
        func leads(actor path: ActorPath) -> Bool { true }
        func awaitMesh() {}
        func call(_ message: OutgoingMessage) async throws -> MessageReply { throw CancellationError() }
        func definition(named name: String) -> ActorDefinition? { nil }
        func definitions(ofKind kind: String) -> [ActorDefinition] { [] }

        func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws -> [UInt8] {
            try Task.checkCancellation()
            self.nodes.askers.withLock { _ = $0.insert(self.localNode.low) }
            let found = self.nodes.services.withLock { $0[node]?.first { $0.name == service } }
            return await found?.answer(body) ?? []
        }
    }

    let services = Mutex<[NodeID: [any MeshService]]>([:])

    /// The numbers of the nodes that have made a request.
    let askers = Mutex<Set<UInt64>>([])

    /// Adds a node, or replaces it as a restart does.
    func start(_ number: UInt64, isFirstBoot: Bool, in group: inout ThrowingTaskGroup<Void, any Error>) -> WorkerHub {
        let node = Node(localNode: NodeID(high: 0, low: number), nodes: self)
        let hub = WorkerHub(
            mesh: node, isFirstBoot: isFirstBoot, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        self.services.withLock { $0[node.localNode] = hub.meshExtension.services }
        group.addTask { await hub.run() }
        return hub
    }

    static func with(_ body: (WorkerHub, WorkerHub) async throws -> Void) async rethrows {
        let nodes = Nodes()
        let hubs = [1, 2].map { number in
            let node = Node(localNode: NodeID(high: 0, low: UInt64(number)), nodes: nodes)
            let hub = WorkerHub(
                mesh: node, waitersMax: 2, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            nodes.services.withLock { $0[node.localNode] = hub.meshExtension.services }
            return hub
        }
        let tasks = hubs.map { hub in Task { await hub.run() } }
        defer { for task in tasks { task.cancel() } }
        try await body(hubs[0], hubs[1])
    }
}

/// The worker's side of a connection.
final class FakeWorker: WorkerSocket {
    private let pipe = Pipe()
    private let frames = MessageQueue()
    /// Set while the node waits for a message.
    let dispatch = Mutex<(@Sendable ([UInt8]) -> [UInt8])?>(nil)

    init(on hub: WorkerHub) {
        Task {
            await hub.serve(self) { _ in }
            self.frames.finish()
        }
    }

    static func attached(to hub: WorkerHub, slots: Int = 1) async throws -> FakeWorker {
        let worker = FakeWorker(on: hub)
        try await worker.say(#"{"type":"hello","protocol":1,"instance":"w","slots":\#(slots),"agents":[{"name":"a"}]}"#)
        try #require(try await worker.next()?["type"] == "welcome")
        return worker
    }

    func receive() async throws -> [[UInt8]] { try await self.pipe.incoming.receive() }
    func receive(dispatching dispatch: @escaping @Sendable ([UInt8]) -> [UInt8]) async throws -> [[UInt8]] {
        self.dispatch.withLock { $0 = dispatch }
        defer { self.dispatch.withLock { $0 = nil } }
        return try await self.receive()
    }
    /// Returns what the node leaves to its reading task.
    func dispatched(_ text: String) async throws -> String {
        try await WorkerHubTests.eventually { self.dispatch.withLock { $0 != nil } }
        let dispatch = try #require(self.dispatch.withLock { $0 })
        return String(decoding: dispatch(Array(text.utf8)), as: UTF8.self)
    }
    func send(_ message: [UInt8]) async throws {
        for line in message.split(separator: 0x0A) { try await self.frames.send(Array(line)) }
    }
    func say(_ text: String) async throws { try await self.pipe.incoming.send(Array(text.utf8)) }
    func disconnect() { self.pipe.incoming.finish() }
    func next() async throws -> JSONValue? {
        try await self.frames.receive(countMax: 1).first.map { try JSON.decode(from: $0) }
    }
}

@Suite("Attached workers", .timeLimit(.minutes(5)))
struct WorkerHubTests {
    /// Sends a frame, and returns the worker's next frame.
    static func exchange(through hub: WorkerHub, _ text: String, isWaiting: Bool = false) -> Task<JSONValue?, any Error>
    {
        Task {
            let always: (Duration) -> Bool = { _ in true }
            return try await hub.withChannel(to: .agent("a"), keepsWaiting: always) { channel -> JSONValue? in
                try await channel.send(JSON.encode(["type": "run", "input": text]))
                if isWaiting { try await channel.setWaiting(true) }
                return try await channel.incoming.receive(countMax: 1).first.map { try JSON.decode(from: $0) }
            }
        }
    }

    static func eventually(_ condition: () -> Bool) async throws {
        while !condition() { try await Task.sleep(for: .milliseconds(2)) }
    }

    @Test("new nodes exchange no reports until there is a worker, of which later nodes learn too")
    func silentNewcomers() async throws {
        let nodes = Nodes()
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            let first = nodes.start(1, isFirstBoot: true, in: &group)
            let second = nodes.start(2, isFirstBoot: true, in: &group)
            _ = nodes.start(3, isFirstBoot: false, in: &group)
            try await Self.eventually { nodes.askers.withLock { $0.contains(3) } }
            // The others have had their first round by the end of a second period.
            for _ in 0..<2 { try await Signal(period: .milliseconds(500)).wait(after: 0) }
            let askers = nodes.askers.withLock { $0 }
            #expect(askers == [3])

            let worker = try await FakeWorker.attached(to: first)
            let late = nodes.start(4, isFirstBoot: true, in: &group)
            try await Self.eventually { second.workers.count == 1 && late.workers.count == 1 }
            worker.disconnect()
            try await Self.eventually { second.workers.isEmpty && late.workers.isEmpty }
        }
    }

    @Test("another node reaches a worker, with frames larger than one request")
    func relay() async throws {
        try await Nodes.with { first, second async throws in
            let (worker, text) = (try await FakeWorker.attached(to: first), String(repeating: "x", count: 600_000))
            let answer = Self.exchange(through: second, text)
            let run = try #require(try await worker.next())
            #expect(run["input"]?.string == text)
            try await worker.say(#"{"type":"finish","id":\#(run["id"]?.json ?? ""),"output":"\#(text)"}"#)
            #expect(try await answer.value?["output"]?.string == text)
            try await Self.eventually { first.workers.map(\.busy) == [0] }
        }
    }

    @Test("the socket's thread hands on frames until one needs the reading task, or their slot is full")
    func dispatching() async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.attached(to: hub)
            let always: (Duration) -> Bool = { _ in true }
            try await hub.withChannel(to: .agent("a"), keepsWaiting: always) { channel in
                try await channel.send(JSON.encode(["type": "run"]))
                let id = try #require(try await worker.next()?["id"]?.json)
                func frame(bytes: Int) -> String {
                    #"{"type":"text","id":\#(id),"text":"\#(String(repeating: "x", count: bytes))"}"#
                }
                let small = frame(bytes: 1)
                for obstacle in [#"{"type":"drain","id":\#(id)}"#, #"{"type":"text"}"#, "no JSON"] {
                    let rest = "\(obstacle)\n\(small)"
                    #expect(try await worker.dispatched("\(small)\n\(rest)") == rest)
                    #expect(channel.incoming.take(bytesMax: .max) == [Array(small.utf8)])
                }
                #expect(try await worker.dispatched(frame(bytes: 70_000)).isEmpty == false)

                while try channel.incoming.offer([UInt8](repeating: 0, count: 1 << 20)) {}
                #expect(try await worker.dispatched(small) == small)
                try await worker.say(small)
                _ = try await channel.incoming.receive()
                #expect(try await channel.incoming.receive() == [Array(small.utf8)])
            }
        }
    }

    @Test("a queue wakes its observer for the first message of a batch and at its end, and keeps its limit")
    func observedQueue() throws {
        let queue = MessageQueue(bytesMax: 250)
        let wakes = Atomic(0)
        let count = { wakes.load(ordering: .relaxed) }
        queue.observe { wakes.add(1, ordering: .relaxed) }
        let messages = (1...4).map { [UInt8](repeating: $0, count: 70) }
        #expect(try messages.map { try queue.offer($0) } == [true, true, true, false])
        #expect(count() == 2)
        #expect(queue.take(bytesMax: 150) == Array(messages[..<2]))
        #expect(queue.take(bytesMax: 1) == [messages[2]])
        #expect(queue.take(bytesMax: 1) == [])
        #expect(try queue.offer(messages[3]))
        queue.finish()
        #expect(count() == 4)
        #expect(queue.take(bytesMax: 1) == [messages[3]])
        #expect(queue.take(bytesMax: 1) == nil)
    }

    @Test("executions wait for a slot in order, up to a limit, and one that only waits uses none")
    func slots() async throws {
        try await Nodes.with { hub, _ async throws in
            let one = Self.exchange(through: hub, "one", isWaiting: true)
            try await Self.eventually { hub.waiting[.agent("a")] == 1 }
            let two = Self.exchange(through: hub, "two")
            try await Self.eventually { hub.waiting[.agent("a")] == 2 }
            await #expect(throws: WorkerHub.Refusal.later) { try await Self.exchange(through: hub, "refused").value }

            let worker = try await FakeWorker.attached(to: hub)
            #expect(try await worker.next()?["input"] == "one")
            let second = try #require(try await worker.next())
            #expect(second["input"] == "two")
            let three = Self.exchange(through: hub, "three")
            try await Self.eventually { hub.waiting[.agent("a")] == 1 }
            // A canceled execution keeps its slot until the worker has stopped it.
            two.cancel()
            #expect(try await worker.next()?["type"] == "stop")
            #expect(hub.waiting[.agent("a")] == 1)
            try await worker.say(#"{"type":"stopped","id":\#(second["id"]?.json ?? "")}"#)
            #expect(try await worker.next()?["input"] == "three")
            worker.disconnect()
            #expect(try await one.value == nil)
            #expect(try await three.value == nil)
        }
    }

    @Test("a slot is freed although its execution closes it while the worker's last frame ends it")
    func finishRace() async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.attached(to: hub, slots: 10_000)
            for _ in 0..<5_000 {
                let answer = Self.exchange(through: hub, "")
                let run = try #require(try await worker.next())
                try await worker.say(#"{"type":"finish","id":\#(run["id"]?.json ?? "")}"#)
                _ = try await answer.value
            }
            // Frames are handled in order.
            try await worker.say(#"{"type":"drain"}"#)
            try await Self.eventually { hub.workers.allSatisfy(\.draining) }
            #expect(hub.workers.map(\.busy) == [0])
        }
    }

    @Test("every node hears when the last worker of an agent has gone", arguments: [false, true])
    func death(drains: Bool) async throws {
        try await Nodes.with { first, second async throws in
            let (deaths, continuation) = AsyncStream.makeStream(of: WorkerHub.Death.self)
            second.onDeath = { continuation.yield($0) }
            let worker = try await FakeWorker.attached(to: first)
            if drains { try await worker.say(#"{"type":"drain"}"#) }
            worker.disconnect()
            let death = await deaths.first { _ in true }
            #expect(death?.agent == "a" && death?.wasGraceful == drains && second.workers.isEmpty)
        }
    }

    @Test(
        "a worker that breaks the protocol is told why, and disconnected",
        arguments: [
            ("Traceback (most recent call last):", "not a JSON object"), (#"{"type":"finish"}"#, "not 'hello'"),
            (#"{"type":"hello","protocol":2,"instance":"w"}"#, "protocol 2"),
            (#"{"type":"hello","protocol":1,"instance":"w","slots":0}"#, "'slots'"),
            (#"{"type":"hello","protocol":1,"instance":"w"}"# + "\n" + #"{"type":"dance"}"#, "'dance' is unknown"),
        ])
    func nonsense(text: String, reason: String) async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = FakeWorker(on: hub)
            try await worker.say(text)
            var last: JSONValue?
            while let frame = try await worker.next() { last = frame }
            #expect(last?["error"]?["message"]?.text.contains(reason) == true && last?["retry"] == false)
            #expect(hub.workers.isEmpty)
        }
    }
}
