public import Logging
public import MeshCore
public import MeshMembership
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// This node's side of the mesh: encrypted gossip, encrypted streams, and who is there.
///
/// `start` binds and begins to answer, `run` lives as long as the node, `join` finds the others. Gossip has one event
/// loop and streams have another, so that encryption a megabyte does not delay a heartbeat.
public final class MeshNetwork: PeerNetwork, MemberDirectory {
    public struct Configuration: Sendable {
        public var identity: NodeIdentity
        public var boot: Boot
        public var cluster: ClusterID
        public var keys: MeshKeys
        public var name: String
        public var zone = ""
        public var tags: [Label] = []
        public var version = ""
        /// UDP and TCP; port 0 lets the system choose.
        public var bind: HostAndPort
        /// Nobody has asked for `bind`, so 0.0.0.0 may become `::` on a machine that has only IPv6 addresses.
        public var isBindDefault = false
        /// What others are told; port 0 is the bound one. nil: the bound address or, if that is all, a fitting one.
        public var advertise: HostAndPort?
        /// The members that the last boot knew, this node included.
        public var lastMembers: [MemberDescription] = []
        /// Whether a member with these tags holds no replicas, so that nobody needs to dial it.
        public var isWorkstation: @Sendable ([Label]) -> Bool = { _ in false }
        public var membership: Membership.Configuration
        /// The seed for the membership protocol's random decisions.
        public var seed: UInt64
        /// Makes changed keys durable; they are used when it has returned.
        public var keepKeys: @Sendable (MeshKeys) throws -> Void = { _ in }

        public init(
            identity: NodeIdentity, boot: Boot, cluster: ClusterID, keys: MeshKeys, name: String, bind: HostAndPort,
            membership: Membership.Configuration = .lan, seed: UInt64 = randomUInt64()
        ) {
            self.identity = identity
            self.boot = boot
            self.cluster = cluster
            self.keys = keys
            self.name = name
            self.bind = bind
            self.membership = membership
            self.seed = seed
        }
    }

    public struct Addresses: Sendable {
        public var bound: Endpoint
        /// At the start. `MeshNetwork.address` follows changes.
        public var advertised: Endpoint
        /// The same, unless `advertised` is the last boot's address and the machine lacks it. Then it is an address
        /// that the machine has, by which a copy of a data directory is told from its original.
        public var held: Endpoint
    }

    /// What exists between `start` and the end of `run`.
    struct Running: Sendable {
        var group: MultiThreadedEventLoopGroup
        var gossipLoop: any EventLoop
        var streamLoop: any EventLoop
        var gossip: NIOLoopBound<Gossip>
        var streams: NIOLoopBound<Streams>
        var binding: Binding
        var addresses: Addresses
    }

    struct State {
        var running: Running?
        var keys: MeshKeys
        var address = Endpoint.nowhere
        var addressFault: AddressFault?
        var seedFailures: [HostAndPort: String] = [:]
    }

    private static let leaveTimeout = TimeAmount.seconds(10)

    public let localID: NodeID
    let configuration: Configuration
    let directory = Directory()
    let logger: Logger
    let admission: any Admission
    let outboxes = Outboxes()
    let hub = EventHub()
    let refusals: Refusals
    let state: Mutex<State>
    let keyFrames: AsyncStream<(PeerFrame, NodeID)>
    let keyFrameCame: AsyncStream<(PeerFrame, NodeID)>.Continuation
    static let lockedOutMax = 1024
    let lockedOut = Mutex<[NodeID: StreamRefusal]>([:])
    let hasWarnedOfLoopback = Atomic(false)
    /// Made by `init`, when there is a network that it can work with.
    private let exchange = Mutex<KeyExchange?>(nil)
    private let isSilent = Atomic(false)

    public init(_ configuration: Configuration, admission: any Admission = OpenAdmission(), logger: Logger) {
        self.configuration = configuration
        self.localID = configuration.identity.id
        self.admission = admission
        self.logger = logger
        self.refusals = Refusals(logger: logger)
        self.state = Mutex(State(keys: configuration.keys))
        (self.keyFrames, self.keyFrameCame) = AsyncStream.makeStream(
            bufferingPolicy: .bufferingOldest(Self.keyFramesMax))
        let exchange = self.makeKeyExchange()
        self.exchange.withLock { $0 = exchange }
    }

    // MARK: life

    /// Binds UDP and TCP and begins to answer. Frames for the layer above go to `handler`, on the streams' loop.
    public func start(handler: any PeerHandler) async throws -> Addresses {
        precondition(self.running == nil, "started twice")
        try self.description(at: .nowhere, tags: self.configuration.tags).validate()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        do {
            let running = try await self.start(handler: handler, on: group)
            self.state.withLock { state in
                state.running = running
                state.address = running.addresses.advertised
                // Keys may have changed since the loops were given theirs.
                self.hand(state.keys, to: running)
            }
            try await running.binding.datagrams.setOption(.autoRead, value: true).get()
            return running.addresses
        } catch {
            try? await group.shutdownGracefully()
            throw error
        }
    }

    /// Returns when its task is cancelled or the sockets are gone; then everything is closed.
    public func run() async {
        guard let running = self.running else { return }
        let datagrams = running.binding.datagrams
        await withDiscardingTaskGroup { group in
            group.addTask { await self.keepKeysEqual() }
            group.addTask {
                var keeper = AddressKeeper(network: self, bound: running.addresses.bound)
                await keeper.run()
            }
            await withTaskCancellationHandler {
                try? await datagrams.closeFuture.get()
            } onCancel: {
                datagrams.close(promise: nil)
            }
            group.cancelAll()
            // Cancellation does not end the keeper's wait for an answer.
            self.onGossip { $0.diagnosis.close() }
        }
        await self.stop(sayingGoodbye: true)
    }

    /// Tells the mesh that this node goes, and returns when it knows or a bounded time is over.
    public func leave() async {
        let promise = self.makePromise(of: Void.self)
        promise.futureResult.eventLoop.scheduleTask(in: Self.leaveTimeout) { promise.succeed() }
        let isRunning = self.onGossip { $0.leave { promise.succeed() } }
        if !isRunning { promise.succeed() }
        try? await promise.futureResult.get()
        self.onStreams { $0.closeAll(sayingGoodbye: true) }
    }

    /// Without goodbyes others see what they see when a process is killed.
    public func stop(sayingGoodbye: Bool) async {
        let running = self.state.withLock { state in
            defer { state.running = nil }
            return state.running
        }
        guard let running else { return }
        // Each loop is told to be still before either ends, so that none hands work to one that is gone.
        try? await running.binding.listener.close()
        try? await running.gossipLoop.submit { running.gossip.value.stop() }.get()
        try? await running.streamLoop.submit { running.streams.value.closeAll(sayingGoodbye: sayingGoodbye) }.get()
        try? await running.gossipLoop.submit {}.get()
        self.hub.finish()
        try? await running.group.shutdownGracefully()
    }

    /// While it is silent, the node sends and receives nothing, as if its cable were pulled. The call never waits, and
    /// frames stop at once, even if a loop of the network hangs.
    public func setSilent(_ isSilent: Bool) {
        self.isSilent.store(isSilent, ordering: .releasing)
        self.onGossip { $0.isSilent = isSilent }
        self.onStreams { $0.setSilent(isSilent) }
    }

    // MARK: members

    public var placeable: [NodeID] { self.directory.placeable }
    public func name(of node: NodeID) -> String? { self.directory.name(of: node) }

    /// Everyone known, this node included, ordered by id.
    public func members() async -> [Member] { await self.askMembership { $0.members } ?? [] }
    /// Calls back from the gossip loop, for a caller that cannot rely on Swift's tasks.
    public func readMembers(_ read: @escaping @Sendable ([Member]) -> Void) {
        self.onGossip { read($0.membership.members) }
    }
    public func member(_ id: NodeID) async -> Member? { await self.askMembership { $0.member(id) } ?? nil }
    /// The last changes of a member, oldest first.
    public func why(_ id: NodeID) async -> [MemberChange] { await self.askMembership { $0.history(of: id) } ?? [] }
    public func localHealth() async -> UInt8 { await self.askMembership { $0.localHealth } ?? 0 }
    /// Whether another member has answered since the start.
    public func isJoined() async -> Bool { await self.askMembership { $0.isJoined } ?? false }

    /// Changes and events from now on; a listener that falls 1,024 behind loses the oldest.
    public func events() -> AsyncStream<NetworkEvent> { self.hub.listen() }

    public func advertise(_ labels: [Label]) throws(MeshError) {
        try Membership.validate(capabilities: labels)
        self.step(.advertise(labels))
    }

    /// Whether they fit; `retag` refuses the same.
    public func check(tags: [Label]) throws(MeshError) { try self.description(at: .nowhere, tags: tags).validate() }

    public func retag(_ tags: [Label]) throws(MeshError) {
        try self.check(tags: tags)
        self.step(.retag(tags))
    }

    public func raise(event name: String, payload: [UInt8]) throws(MeshError) {
        try UserEvent.validate(name: name, payload: payload)
        self.step(.raise(name: name, payload: payload))
    }

    /// Members of an earlier boot: contacted, not believed.
    public func rejoin(_ remembered: [MemberDescription]) { self.step(.remember(remembered)) }

    /// What was refused since the start, by reason.
    public var refused: [String: UInt64] { self.refusals.counts }

    // MARK: frames

    public func send(_ frames: [PeerFrame], to node: NodeID) -> PeerSend {
        guard node != self.localID, !self.isSilent.load(ordering: .acquiring),
            let hop = self.directory.nextHop(to: node)
        else { return .unknown }
        guard hop != node, frames.allSatisfy({ RelayFrame.carries($0.kind) }) else {
            return self.queue(frames, for: node)
        }
        return self.queue(frames.map { RelayFrame(peer: node, content: .frame($0)).encoded }, for: hop)
    }

    private func queue(_ frames: [PeerFrame], for node: NodeID) -> PeerSend {
        switch self.outboxes.offer(frames, to: node) {
        case .full: return .full
        case .tooLarge: return .tooLarge
        case .alreadyScheduled: return .queued
        case .schedule:
            if self.outboxes.writeNow(to: node) { return .queued }
            return self.onStreams { $0.flush(node, at: nil) } ? .queued : .unknown
        }
    }

    // MARK: keys

    var keys: MeshKeys { self.state.withLock { $0.keys } }

    var keyExchange: KeyExchange {
        guard let exchange = self.exchange.withLock({ $0 }) else { preconditionFailure("used before it was made") }
        return exchange
    }

    func apply(_ keys: MeshKeys) {
        self.state.withLock { state in
            state.keys = keys
            // Who refused the old ones may know the new.
            self.lockedOut.withLock { $0 = $0.filter { $0.value != .unknownKey } }
            if let running = state.running { self.hand(keys, to: running) }
        }
    }

    private func hand(_ keys: MeshKeys, to running: Running) {
        running.gossipLoop.execute { running.gossip.value.replace(keys: keys) }
        running.streamLoop.execute { running.streams.value.replace(keys: keys) }
    }

    // MARK: loops

    var running: Running? { self.state.withLock { $0.running } }

    /// Hands work to a loop under the lock that ends the run too, so that no loop gets work after its end.
    @discardableResult
    func onGossip(_ body: @escaping @Sendable (Gossip) -> Void) -> Bool {
        self.state.withLock { state in
            guard let running = state.running else { return false }
            running.gossipLoop.execute { body(running.gossip.value) }
            return true
        }
    }

    @discardableResult
    func onStreams(_ body: @escaping @Sendable (Streams) -> Void) -> Bool {
        self.state.withLock { state in
            guard let running = state.running else { return false }
            running.streamLoop.execute { body(running.streams.value) }
            return true
        }
    }

    func step(_ input: Membership.Input) { self.onGossip { $0.step(input) } }

    /// Calls back from the gossip loop, if that still does its work on time.
    public func signOfGossip(_ answer: @escaping @Sendable () -> Void) { self.onGossip { $0.whenOnTime(answer) } }
    public func signOfStreams(_ answer: @escaping @Sendable () -> Void) { self.onStreams { _ in answer() } }

    func askMembership<T: Sendable>(_ question: @escaping @Sendable (Membership) -> T) async -> T? {
        await self.askGossip { question($0.membership) }
    }

    /// Nil if the network does not run.
    func askGossip<T: Sendable>(_ question: @escaping @Sendable (Gossip) -> T) async -> T? {
        // Not with a future of the loop: its answer is lost if the loop ends before the caller waits for it.
        await withCheckedContinuation { asking in
            let isRunning = self.onGossip { asking.resume(returning: question($0)) }
            if !isRunning { asking.resume(returning: nil) }
        }
    }

    func askStreams<T: Sendable>(_ question: @escaping @Sendable (Streams) -> T) async -> T? {
        await withCheckedContinuation { asking in
            let isRunning = self.onStreams { asking.resume(returning: question($0)) }
            if !isRunning { asking.resume(returning: nil) }
        }
    }

    /// To be kept from a loop of the network and awaited anywhere: what it hangs on outlives the network.
    func makePromise<T: Sendable>(of type: T.Type) -> EventLoopPromise<T> {
        MultiThreadedEventLoopGroup.singleton.any().makePromise()
    }
}
