internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import Synchronization

/// The stored spec of an actor that workers serve.
public struct WorkerActorSpec: Codable, Sendable {
    /// The handler kind of such actors.
    public static let kind = "worker-actor"

    /// As the worker calls it.
    public var name: String
    /// The `kind: Worker` that registered it.
    public var worker: String?
    /// The namespace of the key that registered it. Only callers and actors of this namespace, or without one, reach
    /// it.
    public var namespace: String?

    public init(name: String, worker: String?) {
        self.name = name
        self.worker = worker
    }
}

extension WorkerActorSpec {
    fileprivate var target: WorkerTarget {
        guard let worker = self.worker, ReleaseID(worker) != nil else { return .actor(self.name) }
        return .deployed(worker: worker)
    }

    fileprivate init?(_ definition: ActorDefinition) {
        guard case .named(Self.kind, let bytes) = definition.handler,
            let spec = try? JSON.decode(Self.self, from: bytes)
        else { return nil }
        self = spec
    }
}

/// Runs each activation of such an actor in one worker.
struct WorkerActors: ActorHandlers {
    /// Less than the time after which the leader gives up on a host that starts a handler.
    private static let waitMax = Duration.seconds(30)

    let hub: WorkerHub

    func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        guard let spec = WorkerActorSpec(definition) else { throw HandlerStartError("no worker has defined \(path)") }
        let keepsWaiting: (Duration) -> Bool = { $0 < Self.waitMax }
        do {
            try await self.hub.withChannel(to: spec.target, keepsWaiting: keepsWaiting) { channel in
                try await channel.send(JSON.encode(["type": "activate", "actor": spec.name, "path": path.description]))
                let activation = WorkerActivation(channel) { [mesh = self.hub.mesh] path in
                    guard let namespace = spec.namespace else { return true }
                    return mesh.allDefinitions.resolve(path)?.definition.flatMap(WorkerActorSpec.init)?.namespace
                        == namespace
                }
                let reader = Task { await activation.read() }
                defer { reader.cancel() }
                await turns(activation)
            }
        } catch {
            throw HandlerStartError(
                "no worker serves the actor \(spec.name)", hint: "start one; 'meshnode workers' lists them")
        }
    }
}

private final class WorkerActivation: ActorHandler {
    private struct Failure: Decodable { var message: String }

    private struct State {
        /// The state that the worker has, by the bytes of its keys; nil if that is not known.
        var known: [[UInt8]: [UInt8]]?
        var isOver = false
        var crash: String? = "its worker disconnected"
    }

    private let channel: WorkerChannel
    /// Whether the actor's namespace lets it send to a path.
    private let reaches: @Sendable (ActorPath) -> Bool
    private let state = Mutex(State())
    private let answers = MessageQueue()
    private let ended = MessageQueue()

    init(_ channel: WorkerChannel, reaches: @escaping @Sendable (ActorPath) -> Bool) {
        self.channel = channel
        self.reaches = reaches
    }

    func read() async {
        while let frame = try? await self.channel.incoming.receive(countMax: 1).first {
            let members = LooseJSON.members(of: frame)
            switch members["type"].flatMap({ try? JSON.decode(String.self, from: frame[$0]) }) {
            case "answer": try? await self.answers.send(frame)
            case "drain": self.end()
            case "stopped": self.state.withLock { $0.crash = members["error"].flatMap { Self.crash(frame[$0]) } }
            default: await self.channel.reject(because: "an actor takes only the frames 'answer' and 'stopped'")
            }
        }
        self.end()
        self.answers.finish()
    }

    func untilGone() async { _ = try? await self.ended.receive() }

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        try await self.handle(envelope, as: nil, path: path, state: &state)
    }

    func handle(
        _ envelope: Envelope, as messageTry: MessageTry?, path: ActorPath, state: inout ActorState
    ) async throws(TurnFailure) -> TurnAnswer {
        var values = state.keys(prefix: "").reduce(into: [[UInt8]: [UInt8]]()) { $0[Array($1.utf8)] = state[$1] }
        let (isOver, known) = self.state.withLock { ($0.isOver, $0.known) }
        var turn =
            Array(#"{"type":"turn","message":"#.utf8) + ExecLine.request(envelope, path: path, state: nil).dropLast()
        if let messageTry { turn += #","try":"\#(messageTry)""#.utf8 }
        if known != values {
            let members = state.keys(prefix: "").compactMap { key -> [UInt8]? in
                guard let value = state[key], isJSON(value) else { return nil }
                return JSON.encode(key) + [UInt8(ascii: ":")] + value
            }
            turn += #","state":{"#.utf8
            turn += members.joined(separator: [UInt8(ascii: ",")]).map { $0 == 0x0A ? 0x20 : $0 } + [UInt8(ascii: "}")]
        }
        guard !isOver, (try? await self.channel.send(turn + [UInt8(ascii: "}")])) != nil else {
            throw .gone("its worker has stopped it")
        }
        self.state.withLock { $0.known = values }
        guard let frame = try? await self.answers.receive(countMax: 1).first else {
            throw self.state.withLock { $0.crash }.map { .crashed($0) } ?? .gone("its worker has stopped it")
        }
        let answer: WorkerAnswer
        do throws(TurnFailure) {
            answer = try WorkerAnswer(frame, to: envelope.message.id)
            try self.checkRights(of: answer, at: path)
        } catch {
            if case .refused(_, as: .invalidResult?) = error { self.state.withLock { $0.known = nil } }
            throw error
        }
        for (key, value) in answer.changes { (state[key], values[Array(key.utf8)]) = (value, value) }
        self.state.withLock { $0.known = values }
        return answer.turn
    }

    private func checkRights(of answer: WorkerAnswer, at path: ActorPath) throws(TurnFailure) {
        func refusal(_ message: String) -> TurnFailure {
            .refused(MeshError(.handlerFailed, message, accepted: .yes), as: .invalidResult)
        }
        if answer.isRestricted, let sending = answer.turn.sendings.first(where: \.path.isReserved) {
            throw refusal("only an admin's worker may send to \(sending.path)")
        }
        if let sending = answer.turn.sendings.first(where: { !self.reaches($0.path) }) {
            throw refusal("the namespace of \(path) has no actor at \(sending.path)")
        }
    }

    private func end() {
        self.state.withLock { $0.isOver = true }
        self.ended.finish()
    }

    /// The message in the `error` of a `stopped` frame; nil if that is `null`.
    private static func crash(_ error: ArraySlice<UInt8>) -> String? {
        guard error.first != UInt8(ascii: "n") else { return nil }
        let message = try? JSON.decode(Failure.self, from: error).message
        return String((message ?? ExecLine.quoted(Array(error))).prefix(4_096))
    }
}
