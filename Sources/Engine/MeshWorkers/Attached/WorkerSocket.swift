public import MeshAPI

/// The WebSocket of a worker.
public protocol WorkerSocket: Sendable {
    /// Waits for messages. None means that the connection has ended.
    func receive() async throws -> [[UInt8]]
    /// While the caller waits, `dispatch` may get a message first, on the socket's own thread. What it returns is
    /// received instead, unless that is empty. So it sees no message before the caller is done with the earlier ones.
    func receive(dispatching dispatch: @escaping @Sendable ([UInt8]) -> [UInt8]) async throws -> [[UInt8]]
    func send(_ message: [UInt8]) async throws
    /// Sends the frames as the lines of messages, until the queue has ended and is empty.
    func send(from frames: MessageQueue) async throws
    var pulse: SocketPulse { get }
    /// Sends a ping now, and calls `done` when that or a later one is answered. A further call replaces `done`.
    /// Returns false if the socket has no pings.
    func ping(then done: @escaping @Sendable () -> Void) -> Bool
}

extension WorkerSocket {
    /// A message ends with the frame that brings it to this size.
    package static var batchBytes: Int { 1 << 20 }

    public var pulse: SocketPulse { SocketPulse() }

    public func ping(then done: @escaping @Sendable () -> Void) -> Bool { false }

    public func receive(dispatching dispatch: @escaping @Sendable ([UInt8]) -> [UInt8]) async throws -> [[UInt8]] {
        try await self.receive()
    }

    public func send(from frames: MessageQueue) async throws {
        while try await frames.peek() != nil, let batch = frames.take(bytesMax: Self.batchBytes) {
            try await self.send(Array(batch.joined(separator: [0x0A])))
        }
    }
}

/// How a peer answers the ping that it gets every second.
public struct SocketPulse: Sendable {
    public var hasEverAnswered = false
    /// The pings since the peer last sent anything, and when the first of them was sent.
    public var unanswered = 0
    public var silentSince: ContinuousClock.Instant?

    public init() {}
}

/// A worker's first frame.
public struct WorkerHello: Codable, Sendable {
    public var instance: String
    public var worker: String?
    public var replica: String?
    public var slots: Int?
    public var agents: [JSONValue]?
    public var actors: [JSONValue]?
    public var inactive: [String]?
    public var features: [String]?
    /// By actor, the functions that take a thread for each turn.
    public var threaded: [String: [String]]?

    package var release: ReleaseID? { self.worker.flatMap { ReleaseID($0) } }

    package var versions: [String: WorkerVersion] {
        let pairs = (self.agents ?? []).map {
            ($0["name"]?.string ?? "", WorkerVersion(sent: $0["version"]?.string, source: $0["source"]?.string))
        }
        return Dictionary(pairs) { $1 }
    }

    var actorCode: [String: ActorCode] {
        (self.actors ?? []).reduce(into: [:]) { $0[$1["name"]?.string ?? ""] = ActorCode($1) }
    }
}

/// A worker that has connected to have its code checked. It is not attached, and gets no work from others.
public struct CheckedWorker: Sendable {
    public let hello: WorkerHello
    let connection: WorkerConnection

    /// Nil if the worker has gone.
    public func open(_ agent: String) -> WorkerLease? { self.connection.open(.agent(agent)).map(WorkerLease.init) }

    /// Sends a frame that belongs to no execution.
    public func send(_ frame: JSONValue) async throws { try await self.connection.outgoing.send(JSON.encode(frame)) }
}

extension WorkerHub {
    /// Serves one worker until its connection ends (docs/reference/worker-protocol.md).
    ///
    /// - Parameters:
    ///   - isRestricted: the worker's actors may send no message to a path below `/meshnode/`.
    ///   - key: nil for the admin token.
    ///   - register: checks and stores the contracts.
    public func serve(
        _ socket: any WorkerSocket, isRestricted: Bool = false, key: WorkerKey? = nil,
        register: @escaping @Sendable (WorkerHello) async throws -> Void
    ) async {
        await WorkerConnection(hub: self, socket: socket, isRestricted: isRestricted, key: key).run(
            .attach(register))
    }

    /// Calls `check` once the worker has greeted, and then closes the connection.
    public func serveCheck(
        _ socket: any WorkerSocket, _ check: @escaping @Sendable (CheckedWorker) async throws -> Void
    ) async {
        await WorkerConnection(hub: self, socket: socket, isRestricted: true).run(.check(check))
    }
}
