internal import MeshAPI
internal import MeshCore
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
    private struct Ending: Decodable {
        var type: String
        var error: Failure?
    }

    private struct Failure: Decodable { var message: String }

    private struct State {
        /// The state that the worker has; nil before the first turn.
        var known: [String: [UInt8]]?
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
            let ending = try? JSON.decode(Ending.self, from: frame)
            switch ending?.type {
            case "answer": try? await self.answers.send(frame)
            case "drain": self.end()
            case "stopped": self.state.withLock { $0.crash = ending?.error.map { String($0.message.prefix(4_096)) } }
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
        var values = state.keys(prefix: "").reduce(into: [String: [UInt8]]()) { $0[$1] = state[$1] }
        let (isOver, known) = self.state.withLock { ($0.isOver, $0.known) }
        var turn =
            Array(#"{"type":"turn","message":"#.utf8) + ExecLine.request(envelope, path: path, state: nil).dropLast()
        if let messageTry { turn += #","try":"\#(messageTry)""#.utf8 }
        if known != values {
            let members = values.filter { isJSON($0.value) }.map {
                JSON.encode($0.key) + [UInt8(ascii: ":")] + $0.value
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
        guard let members = jsonMembers(of: frame), let line = members["answer"],
            let changes = Self.changes(members, frame)
        else {
            await self.channel.reject(because: "'answer' needs 'answer', an object in 'set' and a list in 'delete'")
            throw .crashed("its worker sent an invalid answer")
        }
        let answer = try ExecLine.answer(in: Array(frame[line]), to: envelope.message.id.description)
        if members["restricted"] != nil, let sending = answer.turn.sendings.first(where: \.path.isReserved) {
            self.state.withLock { $0.known = nil }
            throw .refused(
                MeshError(.handlerFailed, "only an admin's worker may send to \(sending.path)", accepted: .yes))
        }
        if let sending = answer.turn.sendings.first(where: { !self.reaches($0.path) }) {
            self.state.withLock { $0.known = nil }
            throw .refused(
                MeshError(.handlerFailed, "the namespace of \(path) has no actor at \(sending.path)", accepted: .yes))
        }
        for (key, value) in changes { (state[key], values[key]) = (value, value) }
        self.state.withLock { $0.known = values }
        return answer.turn
    }

    private func end() {
        self.state.withLock { $0.isOver = true }
        self.ended.finish()
    }

    /// The values are kept as the worker wrote them.
    private static func changes(_ members: [String: Range<Int>], _ frame: [UInt8]) -> [(String, [UInt8]?)]? {
        let set = members["set"].map { Array(frame[$0]) } ?? Array("{}".utf8)
        guard let entries = jsonMembers(of: set),
            let deleted = try? members["delete"].map({ try JSON.decode([String].self, from: frame[$0]) }) ?? []
        else { return nil }
        return deleted.map { ($0, nil) }
            + entries.map { key, range in
                ((try? JSON.decode(String.self, from: "\"\(key)\"".utf8)) ?? key, Array(set[range]))
            }
    }
}
