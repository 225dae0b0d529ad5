public import MeshAPI
internal import MeshCore
internal import Synchronization

/// The frames of one execution of a run, or of one activation of an actor, to and from a worker on any node.
public struct WorkerChannel: Sendable {
    /// Messages that are for the worker's node. A frame begins with a brace instead.
    fileprivate enum Control: UInt8 { case busy, waiting, reject, ping }

    /// Asks the worker's node to ping the worker, and comes back after the pong. It waits for the version gate.
    static let ping = [Control.ping.rawValue]

    /// The name of the worker's node.
    public let node: String
    public let instance: String
    /// By agent.
    public let versions: [String: WorkerVersion]
    /// The worker hands out outcomes in the journal's order.
    public let isOrdered: Bool
    /// See `WorkerView.diagnostics`.
    public let hasDiagnostics: Bool
    /// See `WorkerView.features`.
    public internal(set) var features: [String] = []
    /// By actor.
    var actorCode: [String: ActorCode] = [:]
    /// The worker's frames. A `drain` frame says that it takes no new work. The queue ends when the worker has gone.
    public let incoming: MessageQueue
    /// The latest reading, if the worker is on this node and reports its clock.
    public fileprivate(set) var clock: WorkerClock?
    private let deliver: @Sendable ([UInt8]) async throws -> Void

    init(
        node: String, instance: String, versions: [String: WorkerVersion], isOrdered: Bool, hasDiagnostics: Bool,
        incoming: MessageQueue,
        deliver: @escaping @Sendable ([UInt8]) async throws -> Void
    ) {
        self.node = node
        self.instance = instance
        self.versions = versions
        self.isOrdered = isOrdered
        self.hasDiagnostics = hasDiagnostics
        self.incoming = incoming
        self.deliver = deliver
    }

    /// Sends a JSON object that has a `type`, on one line. The `id` is added.
    public func send(_ frame: [UInt8]) async throws { try await self.deliver(frame) }

    /// A run that only waits uses no slot.
    public func setWaiting(_ isWaiting: Bool) async throws {
        try await self.deliver([(isWaiting ? Control.waiting : .busy).rawValue])
    }

    /// Disconnects a worker that has broken the protocol, and tells it why.
    public func reject(because reason: String) async { try? await self.deliver(Self.rejection(because: reason)) }

    static func rejection(because reason: String) -> [UInt8] { [Control.reject.rawValue] + reason.utf8 }
}

/// A slot of a worker on this node. Releasing the lease gives the slot back.
public final class WorkerLease: Sendable {
    private let slot: WorkerSlot

    init(_ slot: WorkerSlot) { self.slot = slot }
    deinit { self.slot.close() }

    public var channel: WorkerChannel { self.slot.channel }
}

/// The end of a channel on the worker's node. It holds its slot until the worker has stopped the work.
final class WorkerSlot: Sendable {
    private struct State {
        var isCounted = true
        var hasStarted = false
        var wasStopped = false
        var hasEnded = false
        var isClosed = false
        /// The turns of an actor that the worker has not answered, and when the oldest of them could begin.
        var turnCount = 0
        var turnBegan = ContinuousClock.now
    }

    /// Who gets the worker's frames.
    private enum Reader {
        case channel(MessageQueue)
        case link(ActorLink.Receiver)
    }

    let id: Int
    let target: WorkerTarget
    let opened = ContinuousClock.now
    let connection: WorkerConnection
    private let reader: Reader
    private let state = Mutex(State())

    /// A slot with a receiver has no `channel`.
    init(id: Int, target: WorkerTarget, connection: WorkerConnection, receiver: ActorLink.Receiver?) {
        self.id = id
        self.target = target
        self.connection = connection
        self.reader = receiver.map { .link($0) } ?? .channel(MessageQueue(bytesMax: 4 << 20))
    }

    var channel: WorkerChannel {
        guard let incoming = self.incoming else { preconditionFailure("slot \(self.id) has a receiver") }
        var channel = WorkerChannel(
            node: self.connection.node, instance: self.connection.instance, versions: self.connection.versions,
            isOrdered: self.connection.isOrdered, hasDiagnostics: self.connection.hasDiagnostics,
            incoming: incoming
        ) { try await self.send($0) }
        channel.clock = self.connection.clock
        channel.features = self.connection.features
        channel.actorCode = self.connection.actorCode
        return channel
    }

    /// The execution has no more use for the worker.
    func close() {
        let state = self.state.withLock { state in
            defer { state.isClosed = true }
            return state
        }
        guard !state.isClosed else { return }
        self.endReading()
        guard state.hasStarted, !state.hasEnded else { return self.end() }
        self.setCounted(true)
        if !state.wasStopped { self.connection.post(["type": "stop", "id": .integer(self.id), "reason": "suspended"]) }
    }

    /// Nil unless the worker has a turn to answer.
    var turnSent: ContinuousClock.Instant? { self.state.withLock { $0.turnCount > 0 ? $0.turnBegan : nil } }

    /// The worker executes a run or a turn for it.
    var isWorking: Bool { self.state.withLock { self.target.isActor ? $0.turnCount > 0 : $0.isCounted } }

    func noteAnswer() { self.state.withLock { ($0.turnCount, $0.turnBegan) = (max(0, $0.turnCount - 1), .now) } }

    /// Nil for a slot with a receiver.
    var incoming: MessageQueue? { if case .channel(let queue) = self.reader { queue } else { nil } }

    /// Passes on a frame of the worker. The caller has seen room in `incoming`.
    func deliver(_ frame: ScannedFrame) {
        switch self.reader {
        case .channel(let incoming): incoming.append(frame.bytes)
        case .link(let receiver): receiver(frame)
        }
    }

    /// Passes on a message of this node, unless a channel's queue is full.
    func tell(_ message: [UInt8]) {
        switch self.reader {
        case .channel(let incoming): _ = try? incoming.offer(message)
        case .link(let receiver): receiver(ScannedFrame(message))
        }
    }

    private func endReading() {
        switch self.reader {
        case .channel(let incoming): incoming.finish()
        case .link(let receiver): receiver(nil)
        }
    }

    /// Tells an actor's link why its slot ends. The reader of any other slot would take that for the worker's mistake.
    func say(_ farewell: ActorFarewell) {
        guard case .actorRoute = self.target else { return }
        self.tell([farewell.rawValue])
    }

    /// The frame's reader may close the slot before `end`, and must not send a `stop` then.
    func noteLastFrame() { self.state.withLock { $0.wasStopped = true } }

    /// The worker has ended the work, or has gone.
    func end() {
        self.endReading()
        // Both at once, or a `close` between them would take the slot again, for good.
        self.state.withLock { state in
            self.setCounted(false, in: &state)
            state.hasEnded = true
        }
        self.connection.forget(self)
    }

    static func isTurn(_ frame: [UInt8]) -> Bool { frame.starts(with: #"{"type":"turn""#.utf8) }

    /// Like `send`, but returns false if the worker's queue is full.
    func offer(_ message: [UInt8]) throws -> Bool {
        guard try self.isFrame(message) else { return true }
        // The answer may arrive before `offer` returns.
        let turns = Self.isTurn(message) ? 1 : 0
        self.state.withLock { state in
            if state.turnCount == 0 { state.turnBegan = .now }
            state.turnCount += turns
        }
        var isTaken = false
        defer { if !isTaken { self.state.withLock { $0.turnCount = max(0, $0.turnCount - turns) } } }
        isTaken = try self.connection.outgoing.offer(self.addressed(message))
        if isTaken { self.state.withLock { $0.hasStarted = true } }
        return isTaken
    }

    private func send(_ message: [UInt8]) async throws {
        if self.target.isActor {
            // A frozen worker's queue stays full. A turn's deadline closes the slot, which must end the wait too.
            while try !self.offer(message) { try await Task.sleep(for: .milliseconds(10)) }
            return
        }
        guard try self.isFrame(message) else { return }
        try await self.connection.outgoing.send(self.addressed(message))
        // The frame may have come through a pipe, so only the frame itself can say what it is. A stop is short.
        let isStop =
            message.count <= 1_024
            && jsonMembers(of: message)?["type"].map { message[$0].elementsEqual(#""stop""#.utf8) } == true
        self.state.withLock { ($0.hasStarted, $0.wasStopped) = (true, $0.wasStopped || isStop) }
    }

    /// Performs a message that is for this node, and returns true for any other. Throws if the slot is closed.
    private func isFrame(_ message: [UInt8]) throws -> Bool {
        guard !self.state.withLock({ $0.isClosed }) else { throw CancellationError() }
        switch message.first.flatMap(WorkerChannel.Control.init) {
        case .busy: self.setCounted(true)
        case .waiting: self.setCounted(false)
        case .reject: self.connection.reject(because: String(decoding: message.dropFirst(), as: UTF8.self))
        case .ping: self.connection.gate.pings.ping { [weak self] in self?.deliver(ScannedFrame(WorkerChannel.ping)) }
        case nil: return true
        }
        return false
    }

    private func addressed(_ frame: [UInt8]) -> [UInt8] { Array("{\"id\":\(self.id),".utf8) + frame.dropFirst() }

    private func setCounted(_ isCounted: Bool) { self.state.withLock { self.setCounted(isCounted, in: &$0) } }

    /// Under the lock of `state`, so that changes reach the table in their order.
    private func setCounted(_ isCounted: Bool, in state: inout State) {
        guard !state.hasEnded, state.isCounted != isCounted else { return }
        state.isCounted = isCounted
        self.connection.change { $0.count(self.target, isCounted ? 1 : -1) }
    }
}
