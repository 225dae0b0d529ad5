import Logging
import MeshAPI
import MeshCapabilities
import MeshCore
import MeshPlacement
import Synchronization

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices
@testable import MeshWorkers

/// One life of a daemon: the real engine, on a mesh whose network and partitions are simulated.
final class SimulatedNode: PartitionedMesh, @unchecked Sendable {
    private final class Answer<Value: Sendable>: @unchecked Sendable {
        private var continuation: CheckedContinuation<Value, any Error>?

        func value() async throws -> Value {
            try Task.checkCancellation()
            return try await withTaskCancellationHandler {
                try await withCheckedThrowingContinuation { self.continuation = $0 }
            } onCancel: {
                self.give(.failure(CancellationError()))
            }
        }

        func give(_ result: Result<Value, any Error>) { self.continuation.take()?.resume(with: result) }
    }

    let index: Int
    let localNode: NodeID
    /// Monotonic clocks have nothing in common, and the nodes' agreed times differ a little. In milliseconds.
    let bootTime: Int64
    let skew = Int64(Scheduler.shared.draw(-200...200))
    let meshVersion: UInt16
    var isDraining = false
    /// Its services fail at once, as after a reset connection, while its attempts go on.
    var refusesRequests = false
    var thaw: Int64 = 0
    /// Nil once the node has crashed.
    private(set) var engine: Engine?
    private(set) var kinds: [Substring: HandlerKind] = [:]
    private(set) var services: [String: any MeshService] = [:]
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(_ index: Int, life: Int, in world: World) {
        (self.index, self.localNode, self.world) = (index, NodeID(high: 1, low: UInt64(index)), world)
        self.meshVersion = world.isUpgrading && world.flaw != .earlyFormats ? MeshVersion.previous : MeshVersion.current
        self.bootTime = Int64(life) * 1_000_000_000
        let logger = Logger(label: "simulation")
        let hub = world.cast == .nodes ? nil : WorkerHub(mesh: self, logger: logger)
        hub?.state.withLock { $0.table.random = RandomSource(seed: UInt64(Scheduler.shared.draw(0...1 << 32))) }
        let engine = Engine(
            mesh: self, catalog: world.scenario.catalog, workers: hub, settings: world.settings, logger: logger)
        self.engine = engine
        for case let installed? in [engine.meshExtension, ScheduleService.starters(of: engine), hub?.meshExtension] {
            for kind in installed.handlers { self.kinds[kind.name[...]] = kind }
            for service in installed.services { self.services[service.name] = service }
        }
        self.spawn { await $0.run() }
        self.spawn { await $0.workers?.run() }
    }

    var isFrozen: Bool { self.thaw > self.scheduler.now }
    var isRunning: Bool { self.engine != nil && !self.isFrozen }

    func spawn(_ body: @escaping @Sendable (Engine) async -> Void) {
        self.scheduler.after(0, on: self) { if let engine = self.engine { engine.tasks.spawn { await body(engine) } } }
    }

    /// Its tasks still unwind, but reach nothing.
    func crash() {
        let engine = self.engine.take()
        (self.kinds, self.services) = ([:], [:])
        self.scheduler.after(0, on: self) { engine?.tasks.close() }
        self.world.longRequests.reset { $0.contains(self.index) }
    }

    var members: [NodeID] {
        self.world.nodes.filter { $0.index == self.index || !self.world.suspects.contains($0.index) }.map(\.localNode)
    }
    var placement: Placement { self.world.partitions.placement }
    var leaderships: [Partition: UInt64] = [:]

    func leads(_ partition: Partition) -> Bool { self.leaderships[partition] != nil }
    func leads(actor path: ActorPath) -> Bool { self.leads(self.placement.partition(of: path)) }
    func name(of node: NodeID) -> String { "n\(node.low)" }
    func awaitMesh() {}
    func hosts(for path: ActorPath, _ placement: ActorPlacement) -> [NodeID] { self.members }
    func definition(named name: String) -> ActorDefinition? { self.world.scenario.definitions[name] }
    func definitions(ofKind kind: String) -> [ActorDefinition] { [] }

    func entries(prefix: String, from start: String, limit: Int, in partition: Partition) async throws -> [StorageEntry]
    {
        guard self.leads(partition) else { throw MeshError(.unavailable, "this node does not lead") }
        let entries = self.world.partitions.keys[partition, default: [:]].filter {
            $0.key.hasPrefix(prefix) && $0.key >= start
        }
        try await Task.sleep(for: .milliseconds(self.scheduler.draw(0...50)))
        return entries.sorted { $0.key < $1.key }.prefix(limit).map {
            StorageEntry(key: Array($0.key.utf8), value: $0.value)
        }
    }

    func call(_ message: OutgoingMessage) async throws -> MessageReply {
        let partitions = self.world.partitions
        let leader = partitions.leader(of: message.path)
        let body = try await self.ask(leader, within: message.timeout ?? .seconds(30)) { answer in
            let result = Result { try partitions.call(message, on: leader) }
            self.scheduler.after(self.world.commitTime, on: leader) { answer(result) }
        }
        return MessageReply(id: "", body: body)
    }

    func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws -> [UInt8] {
        let peer = self.world.nodes[Int(node.low)]
        guard peer === self || !peer.refusesRequests else { throw MeshError(.unavailable, "the connection broke") }
        if timeout > .seconds(60) { return try await self.askWithoutTimeout(peer, body, of: service) }
        var hasArrived = false
        return try await self.ask(peer, within: timeout) { answer in
            // The transport sends a request once. Only this service relies on that: a start that it has declined is over.
            if exchange(&hasArrived, with: true), service == "session-starts" { return }
            peer.spawn { _ in answer(.success(await peer.services[service]?.answer(body) ?? [])) }
        }
    }

    private func askWithoutTimeout(_ peer: SimulatedNode, _ body: [UInt8], of service: String) async throws -> [UInt8] {
        guard self.engine != nil, !Task.isCancelled else { throw CancellationError() }
        guard let service = peer.services[service], self.world.areLinked(self, peer) else {
            throw MeshError(.unavailable, "the connection was refused")
        }
        let answer = Answer<[UInt8]>()
        self.world.longRequests.request(body, of: service, from: self, to: peer, then: answer.give)
        return try await answer.value()
    }

    /// A request that has timed out may still arrive.
    private func ask(
        _ peer: SimulatedNode, within timeout: Duration,
        _ serve: @escaping (@escaping @Sendable (Result<[UInt8], any Error>) -> Void) -> Void
    ) async throws -> [UInt8] {
        guard self.engine != nil, !Task.isCancelled else { throw CancellationError() }
        guard peer.engine != nil else { throw MeshError(.unavailable, "the connection was refused") }
        self.world.ambush(self.scheduler.pick([self, peer]))
        let answer = Answer<[UInt8]>()
        self.scheduler.after(Int(timeout.nanoseconds / 1_000_000), on: self) {
            answer.give(.failure(MeshError(.deadlineExceeded, "no answer came", accepted: .unknown)))
        }
        self.world.send(from: self, to: peer) {
            serve { result in self.world.send(from: peer, to: self) { answer.give(result) } }
        }
        return try await answer.value()
    }
}
