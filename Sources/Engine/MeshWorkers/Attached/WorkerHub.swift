internal import DequeModule
public import Logging
public import MeshAPI
internal import MeshCapabilities
public import MeshCore
internal import Synchronization

/// The workers of the whole mesh, as one node reaches them.
///
/// Nothing here is stored. Nodes report their attached workers to each other. An execution takes a slot on this node
/// if it can, and otherwise reaches a worker through a pipe to that worker's node.
public final class WorkerHub: Sendable {
    /// The last worker of an agent has gone.
    public struct Death: Sendable {
        public var agent: String
        public var instance: String
        public var wasGraceful: Bool
    }

    /// Why an execution got no worker.
    public enum Refusal: Error {
        /// Too many executions wait already, or this node is going away.
        case later
        /// The caller's condition for waiting no longer holds.
        case abandoned
    }

    struct State {
        var table = WorkerTable()
        var connections: [Int: WorkerConnection] = [:]
        var lastNumber = 0
        /// The latest that this node has made.
        var report: WorkerReport?
        var peers: [NodeID: ReportPeer] = [:]
        /// The node is in its first boot, and every report that it has made or taken was blank. It has no errands then:
        /// no member has an old report of it, and each member with a report that matters sends that to a new one.
        var isSilent = false
        /// A worker of each agent that has one.
        var served: [String: WorkerView] = [:]
        /// The workers that take work, with their inactive agents.
        var roster: [String: [String]] = [:]
        var onDeath: (@Sendable (Death) -> Void)?
        var attachObserver: (@Sendable (WorkerView) -> Void)?
        var pipes: PipeService?
        var queued: (@Sendable () -> [WorkerTarget: Int])?
        var oldCode = OldCode()
        var isCurrent: (@Sendable (ReleaseID) -> Bool)?
        var startObserver: (@Sendable (TurnStart) -> Void)?
        var actorRouter = ActorRouter()
        /// By the name of the definition.
        var servedActors: [String: ServedActor] = [:]
        /// The workers of the activations that this node hosts.
        var actorWorkers: [ActorPath: String] = [:]
        /// By instance.
        var remoteGates: [String: TurnGate] = [:]
        var unserved = UnservedActors()
    }

    let mesh: any MeshClient
    let logger: Logger
    let boot = UInt64.random(in: 0..<1 << 53)
    let state = Mutex(State())
    /// Fired when other nodes should hear of a change at once.
    let news = Signal(period: .milliseconds(500))
    /// Fired when a worker on any node has begun or ceased to take work.
    public let rosterChanges = Signal(period: .seconds(1))
    private let waitersMax: Int

    /// - Parameters:
    ///   - waitersMax: executions of one agent that wait for a worker on this node.
    ///   - isFirstBoot: no member can have exchanged reports with an earlier process of this node.
    public init(mesh: any MeshClient, waitersMax: Int = 2_500, isFirstBoot: Bool = false, logger: Logger) {
        self.mesh = mesh
        self.waitersMax = waitersMax
        self.logger = logger
        let pipes = PipeService(name: "worker-pipes", mesh: mesh) { [weak self] in await self?.relay($0, $1) }
        self.state.withLock { ($0.pipes, $0.isSilent) = (pipes, isFirstBoot) }
    }

    /// What the node must install.
    public var meshExtension: MeshExtension {
        let actors = HandlerKind.Execution.relayed(WorkerActors(hub: self), activationsMax: 100_000)
        var kind = HandlerKind(name: WorkerActorSpec.kind, execution: actors)
        kind.methods = { self.served($0)?.methods }
        return MeshExtension(handlers: [kind], services: [self, self.pipes])
    }

    /// Called on every node.
    public var onDeath: (@Sendable (Death) -> Void)? {
        get { self.state.withLock { $0.onDeath } }
        set { self.state.withLock { $0.onDeath = newValue } }
    }

    /// `observer` gets each worker that attaches to this node, before the worker can get any work.
    package func observeAttaches(_ observer: @escaping @Sendable (WorkerView) -> Void) {
        self.state.withLock { $0.attachObserver = observer }
    }

    public var workers: [WorkerView] {
        self.state.withLock { $0.table.all }.sorted { ($0.node, $0.instance) < ($1.node, $1.instance) }
    }

    /// The versions of the workers that take runs of the agent, other than deployed ones.
    public func versions(of agent: String) -> [WorkerVersion] {
        self.state.withLock { $0.table.all }.filter { $0.serves(.agent(agent)) && $0.release == nil }.compactMap {
            $0.versions?[agent]
        }
    }

    /// As a worker of this node has sent it.
    public func localContract(of agent: String, at code: WorkerVersion) -> JSONValue? {
        let worker = self.state.withLock { Array($0.connections.values) }.first { $0.versions[agent] == code }
        return worker?.hello?.agents?.first { $0["name"]?.string == agent }
    }

    /// The first frames of this node's workers.
    package var localHellos: [WorkerHello] { self.state.withLock { Array($0.connections.values) }.compactMap(\.hello) }

    /// Counts further executions that this node has queued, and that do not wait here yet.
    public func countQueued(by count: @escaping @Sendable () -> [WorkerTarget: Int]) {
        self.state.withLock { $0.queued = count }
    }

    /// How many executions wait for a worker, in the whole mesh.
    public var waiting: [WorkerTarget: Int] {
        let local = self.waitingHere
        return self.state.withLock { state in
            state.table.remote.values.reduce(local) { $0.merging($1.report.waiting, uniquingKeysWith: +) }
        }
    }

    var waitingHere: [WorkerTarget: Int] {
        let (waiters, queued) = self.state.withLock { ($0.table.waiters.mapValues(\.count), $0.queued) }
        let unserved = self.state.withLock { $0.unserved.counts }
        let counts = waiters.flatMap { target, count in target.counted.map { ($0, count) } } + unserved
        return Dictionary(counts, uniquingKeysWith: +).merging(queued?() ?? [:], uniquingKeysWith: max)
    }

    /// Nil unless a worker of this node has a free slot. With `yieldsToOthers`, also nil while other nodes wait for one.
    public func takeSlot(for route: AgentRoute, yieldsToOthers: Bool) -> WorkerLease? {
        let target = WorkerTarget.route(route)
        let connection = self.state.withLock { state -> Int? in
            if yieldsToOthers, state.table.remote.values.contains(where: { $0.report.waiting[target.general] != nil }) {
                return nil
            }
            return state.table.takeLocal(target)
        }
        return connection.flatMap { self.openSlot(on: $0, for: target) }.map(WorkerLease.init)
    }

    /// The nodes whose workers had a free slot when they last said so, this one first.
    public func nodesWithRoom(for route: AgentRoute) -> [NodeID] { self.nodes { $0.hasRoom(for: .route(route)) } }

    /// The nodes that have a worker for the agent, this one first.
    public func nodes(serving route: AgentRoute) -> [NodeID] { self.nodes { $0.serves(.route(route)) } }

    private func nodes(where isWanted: (WorkerView) -> Bool) -> [NodeID] {
        self.state.withLock { state in
            let others = Set(state.table.remoteWorkers(where: isWanted).map(\.node)).shuffled(
                using: &state.table.random)
            return state.table.local.values.contains(where: isWanted) ? [self.mesh.localNode] + others : others
        }
    }

    /// Waits for a worker that has room, and lends `body` a channel to it.
    ///
    /// - Parameter keepsWaiting: asked before each wait, with the time waited so far, and so at least every 10 s.
    /// - Parameter local: is called in place of `body` for a worker of this node. It owns a slot of that connection.
    public func withChannel<Result>(
        to target: WorkerTarget, keepsWaiting: (Duration) async throws -> Bool, local: ((Int) -> Result)? = nil,
        _ body: (WorkerChannel) async throws -> Result
    ) async throws -> Result {
        let number = self.nextNumber()
        let since = ContinuousClock.now
        while true {
            let grant = try await self.grant(target, number: number) { try await keepsWaiting(.now - since) }
            switch grant {
            case .local(let connection):
                if let local { return local(connection) }
                guard let slot = self.openSlot(on: connection, for: target) else { continue }
                defer { slot.close() }
                return try await body(slot.channel)
            case .remote(let node, let chosen):
                // A node that reports no versions knows no routes.
                let knowsRoutes = self.state.withLock { $0.table.worker(chosen, on: node)?.versions } != nil
                let request = JSON.encode(knowsRoutes ? target : target.general)
                let result = try await self.pipes.withPipe(to: node, request: request) { pipe -> Result? in
                    guard let name = try? await pipe.receive() else { return nil }
                    let instance = String(decoding: name, as: UTF8.self)
                    defer { self.change { $0.release(grant, of: target) } }
                    // Without its report, nothing tells which code the worker has, or how it replays.
                    guard let view = self.state.withLock({ $0.table.worker(instance, on: node) }) else { return nil }
                    var channel = WorkerChannel(
                        node: self.mesh.name(of: node), instance: instance,
                        versions: view.versions ?? [:], isOrdered: view.ordered == true,
                        hasDiagnostics: view.diagnostics == true,
                        incoming: pipe.incoming
                    ) { try await pipe.send($0) }
                    channel.features = view.features ?? []
                    channel.actorCode = view.actorCode ?? [:]
                    return .some(try await body(channel))
                }
                if let result { return result }
                try Task.checkCancellation()
                self.change { $0.markFull(node, for: target) }
            }
        }
    }

    var pipes: PipeService {
        guard let pipes = self.state.withLock({ $0.pipes }) else { preconditionFailure("the hub has no pipes") }
        return pipes
    }

    func nextNumber() -> Int {
        self.state.withLock { state in
            state.lastNumber += 1
            return state.lastNumber
        }
    }

    /// Changes the table, and hands out the slots that this has freed.
    func change(_ body: (inout WorkerTable) -> Void) {
        let (woken, isWanted) = self.state.withLock { state in
            body(&state.table)
            let woken = state.table.dispatch()
            let wanting = state.table.remote.filter { state.table.isWanted(by: $0.value) }.keys
            for node in wanting { state.peers[node]?.awaitsLoad = true }
            return (woken, !wanting.isEmpty)
        }
        for signal in woken { signal.fire() }
        if isWanted { self.news.fire() }
    }

    private func grant(
        _ target: WorkerTarget, number: Int, keepsWaiting: () async throws -> Bool
    ) async throws -> WorkerTable.Grant {
        // Nothing waits while a slot is free, so this overtakes nobody.
        if let grant = self.state.withLock({ $0.table.take(target) }) { return grant }
        let signal = Signal(period: .seconds(10))
        var length = 0
        self.change { table in
            length = table.waiters[target]?.count ?? 0
            guard length < self.waitersMax else { return }
            // One that another node has refused returns to its place.
            let isOlder = number < table.waiters[target]?.first?.number ?? 0
            table.waiters[target, default: []].insert(.init(number: number, signal: signal), at: isOlder ? 0 : length)
        }
        guard length < self.waitersMax else { throw Refusal.later }
        if length == 0 { self.news.fire() }
        defer {
            self.change { table in
                table.remove(number, from: target)
                if let unused = table.grants.removeValue(forKey: number) { table.release(unused, of: target) }
            }
        }
        while true {
            let version = signal.version
            if let grant = self.state.withLock({ $0.table.grants.removeValue(forKey: number) }) { return grant }
            guard !self.mesh.isDraining else { throw Refusal.later }
            guard try await keepsWaiting() else { throw Refusal.abandoned }
            try await signal.wait(after: version)
        }
    }

    func openSlot(on connection: Int, for target: WorkerTarget, to receiver: ActorLink.Receiver? = nil) -> WorkerSlot? {
        self.state.withLock { $0.connections[connection] }?.open(target, to: receiver)
    }

    /// Connects an execution on another node to a worker of this one. A pipe that closes at once is a refusal.
    private func relay(_ request: [UInt8], _ pipe: Pipe) async {
        guard let target = try? JSON.decode(WorkerTarget.self, from: request),
            let connection = self.state.withLock({ $0.table.takeLocal(target) }),
            let slot = self.openSlot(on: connection, for: target)
        else { return self.news.fire() }
        defer { slot.close() }
        let channel = slot.channel
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                try await pipe.send(Array(channel.instance.utf8))
                while case let frames = try await channel.incoming.receive(), !frames.isEmpty {
                    for frame in frames { try await pipe.send(frame) }
                }
            }
            group.addTask { while let frame = try await pipe.receive() { try await channel.send(frame) } }
            _ = await group.nextResult()
            group.cancelAll()
        }
    }
}
