internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// What the worker's node tells an activation before it closes the channel. A frame begins with a brace instead.
enum ActorFarewell: UInt8 {
    /// The worker is frozen, and has not begun the turn.
    case frozen = 1
    /// The worker has died while it worked on nothing but this turn.
    case diedAlone
}

/// The activation of an actor in one worker.
final class ActorLink: Sendable {
    /// Why a turn got no answer.
    enum Loss: Error {
        /// The worker has stopped the activation in good order, and has not handled the message.
        case stopped
        case crashed(String)
        case timedOut(Duration)
        case frozen
        case disconnected(wasAlone: Bool)
    }

    private struct Failure: Decodable { var message: String }

    private struct State {
        var channel: WorkerChannel?
        var task: Task<Void, Never>?
        var isOver = false
        var isClosed = false
        var loss = Loss.disconnected(wasAlone: false)
        var turnBegan: ContinuousClock.Instant?
    }

    let route: ActorRoute
    private let state = Mutex(State())
    private let answers = MessageQueue()
    private let closing = MessageQueue()
    /// Called when the worker takes no further turn, unless the link was closed first.
    private let onEnd: @Sendable () -> Void

    init(_ route: ActorRoute, onEnd: @escaping @Sendable () -> Void) {
        self.route = route
        self.onEnd = onEnd
    }

    var instance: String? { self.state.withLock { $0.channel?.instance } }
    var code: ActorCode? { self.state.withLock { $0.channel?.actorCode[self.route.name] } }

    /// Waits for a worker, and activates the actor there. Returns false if none came.
    func open(
        _ path: ActorPath, versions: ActorVersions?, in hub: WorkerHub,
        keepsWaiting: @escaping @Sendable (Duration) -> Bool
    ) async -> Bool {
        let target = hub.knowsActorMethods ? WorkerTarget.actorRoute(self.route) : self.route.general
        let opened = MessageQueue()
        let task = Task {
            defer { opened.finish() }
            try? await hub.withChannel(to: target, keepsWaiting: keepsWaiting) { channel in
                self.state.withLock { $0.channel = channel }
                var frame: JSONObject = [
                    "type": "activate", "actor": .string(self.route.name), "path": .string(path.description),
                ]
                if let newer = versions?.newer(than: self.code?.version), !newer.isEmpty {
                    frame["newer_versions"] = .array(newer.map { .string($0) })
                }
                try await channel.send(JSON.encode(JSONValue.object(frame)))
                hub.state.withLock { $0.actorLinks[path] = (ObjectIdentifier(self), channel.instance) }
                defer {
                    hub.state.withLock {
                        if $0.actorLinks[path]?.id == ObjectIdentifier(self) { $0.actorLinks[path] = nil }
                    }
                }
                _ = try opened.offer([])
                await self.serve(channel)
            }
        }
        self.state.withLock { $0.task = task }
        guard (try? await opened.receive())?.isEmpty == false else {
            task.cancel()
            await self.close()
            return false
        }
        return true
    }

    /// Returns once the worker's node has been told to stop the activation.
    func close() async {
        let task = self.state.withLock { state in
            state.isClosed = true
            return state.task.take()
        }
        self.closing.finish()
        await task?.value
    }

    /// Sends a `turn` frame, and returns the `answer` frame.
    func exchange(_ turn: [UInt8]) async throws(Loss) -> [UInt8] {
        let channel = self.state.withLock { $0.isOver ? nil : $0.channel }
        guard let channel else { throw .stopped }
        self.state.withLock { $0.turnBegan = .now }
        defer { self.state.withLock { $0.turnBegan = nil } }
        guard (try? await channel.send(turn)) != nil else {
            if case .timedOut(let limit) = self.state.withLock({ $0.loss }) { throw .timedOut(limit) }
            throw .stopped
        }
        guard let frame = try? await self.answers.receive(countMax: 1).first else {
            throw self.state.withLock { $0.loss }
        }
        return frame
    }

    private func serve(_ channel: WorkerChannel) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.read(channel) }
            group.addTask { _ = try? await self.closing.receive() }
            if let timeout = self.code?.timeout { group.addTask { await self.untilOverdue(.milliseconds(timeout)) } }
            await group.next()
            group.cancelAll()
        }
        self.end()
        self.answers.finish()
    }

    private func read(_ channel: WorkerChannel) async {
        while let frame = try? await channel.incoming.receive(countMax: 1).first {
            if let farewell = frame.first.flatMap(ActorFarewell.init) {
                return self.state.withLock { $0.loss = farewell == .frozen ? .frozen : .disconnected(wasAlone: true) }
            }
            let members = LooseJSON.members(of: frame)
            switch members["type"].flatMap({ try? JSON.decode(String.self, from: frame[$0]) }) {
            case "answer": try? await self.answers.send(frame)
            case "drain": self.end()
            case "stopped":
                let crash = members["error"].flatMap { Self.crash(frame[$0]) }
                self.state.withLock { $0.loss = crash.map { .crashed($0) } ?? .stopped }
            default: await channel.reject(because: "an actor takes only the frames 'answer' and 'stopped'")
            }
        }
    }

    /// Returns when a turn has taken too long. One sleep covers many turns, so a turn sets no timer of its own.
    private func untilOverdue(_ timeout: Duration) async {
        while true {
            let deadline = self.state.withLock { $0.turnBegan }.map { $0 + timeout }
            if let deadline, deadline <= .now { return self.state.withLock { $0.loss = .timedOut(timeout) } }
            guard (try? await Task.sleep(until: deadline ?? .now + max(timeout, .milliseconds(50)))) != nil else {
                return
            }
        }
    }

    private func end() {
        let isClosed = self.state.withLock { state in
            state.isOver = true
            return state.isClosed
        }
        if !isClosed { self.onEnd() }
    }

    /// The message in the `error` of a `stopped` frame; nil if that is `null`.
    private static func crash(_ error: ArraySlice<UInt8>) -> String? {
        guard error.first != UInt8(ascii: "n") else { return nil }
        let message = try? JSON.decode(Failure.self, from: error).message
        return String((message ?? ExecLine.quoted(Array(error))).prefix(4_096))
    }
}
