internal import Logging
internal import MeshCore
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

/// Stands between the shard of the meta group and the rest of the node: steps the `PlacementController` and does what that wants.
final class MetaService: ShardService {
    typealias Lead = CommandLead<MetaState>
    typealias Request = Lead.Request
    typealias Output = Lead.Output

    struct State: Sendable {
        var controller: PlacementController
        var vote: FoundingVote
        /// Groups are here, or were heard of.
        var isFounded = false
        /// The completion handlers of operators' pending requests, by proposal number.
        var adminRequests: [UInt64: @Sendable (ProposalEnding) -> Void] = [:]
        /// Replicas whose damage is in the log.
        var toldDamaged: Set<GroupID> = []
        var isStopped = false

        var members: [MeshMember] { self.controller.members }
    }

    let local: NodeID
    private let boot: UInt64
    let state: Mutex<State>
    let driver = Mutex<ShardDriver<Lead>?>(nil)
    let surroundings: PartitionSurroundings
    let storage: any Storage
    let definitions: any DefinitionRegistry
    private let evictions: Evictions
    /// This node is to begin the groups of the mesh.
    let chosen: @Sendable () -> Void
    private let founders: Int?
    let executor: any ShardExecutor
    private let network: any PeerNetwork
    let clock: @Sendable () -> Moment
    private let logger: Logger
    private let commandDone: @Sendable (UInt64, GroupCommandResult) -> Void

    init(
        _ configuration: PartitionNode.Configuration, storage: any Storage, network: any PeerNetwork,
        definitions: any DefinitionRegistry, surroundings: PartitionSurroundings, evictions: Evictions, logger: Logger,
        chosen: @escaping @Sendable () -> Void,
        done: @escaping @Sendable (UInt64, GroupCommandResult) -> Void
    ) {
        let local = configuration.local
        self.local = local
        self.boot = configuration.boot
        self.founders = configuration.founders
        self.state = Mutex(
            State(
                controller: PlacementController(
                    local: local, placement: configuration.placement, replicas: configuration.replicas,
                    seed: configuration.seed &+ 998),
                vote: FoundingVote(local: local, founders: configuration.founders)))
        self.executor = configuration.executors[0]
        self.storage = storage
        self.definitions = definitions
        self.evictions = evictions
        self.chosen = chosen
        self.network = network
        self.surroundings = surroundings
        self.logger = logger
        self.clock = configuration.clock
        self.commandDone = done
    }

    /// - Parameter promise: whom this node gave its word to in an earlier life.
    func start(_ driver: ShardDriver<Lead>, promise: NodeID?) {
        self.driver.withLock { $0 = driver }
        self.state.withLock {
            $0.vote = FoundingVote(local: self.local, founders: self.founders, promise: promise)
        }
        self.look()
    }

    /// Others would see that this node leads less than its share, give back what they have just been given, and wait for it when it is
    /// gone.
    func stop() {
        let others = self.state.withLock { state in
            state.isStopped = true
            return state.members.filter { $0.isAlive && $0.id != self.local }
        }
        for member in others { self.send(.stopping(boot: self.boot), to: member.id) }
    }

    func members(_ members: [MeshMember]) {
        let hasNewMember = self.state.withLock { $0.members.count < members.count }
        self.step(.members(members))
        if hasNewMember { self.lookSoon() }
    }

    var authority: PlacementController.Authority? { self.driver.withLock { $0 }?.inspect { $0.authority } }
    /// The state of the meta group as this node has it; nil if it has none.
    var metaState: MetaState? {
        self.driver.withLock { $0 }?.inspect { $0.state(of: FirstGroups.meta) }
    }
    /// What the meta group says, if this node has a replica of it, and what it was told otherwise.
    var replicasWanted: Int {
        self.metaState?.settings.replicas ?? self.state.withLock { $0.controller.replicasWanted }
            ?? MeshSettings().replicas
    }
    var leader: NodeID? { self.state.withLock { $0.controller.leader } }

    /// For so long that it is no election.
    func isLeaderless(at now: Instant) -> Bool {
        self.state.withLock { $0.controller.isLeaderless(at: now) }
    }

    func fixOfShortness(wanted: Int) -> String {
        let members = self.state.withLock { $0.members }
        guard members.count(where: { $0.isAlive && $0.role == .holder }) >= wanted else {
            let kind = members.contains(where: \.declinesReplicas) ? " without --no-replicas" : ""
            return "run \(wanted) nodes or more\(kind): restart those that are down, or join new ones"
        }
        // A node that has taken a name is getting the replicas of its predecessor.
        let away = self.awaited.filter { name in !members.contains { $0.isAlive && $0.name == name } }
        guard let first = away.first else { return "more are being created" }
        return "start \(first)\(away.count > 1 ? " and \(away.count - 1) more" : "") again, or run "
            + "'meshnode evict \(first)' if it is gone for good"
    }

    /// Names of those who are away and keep their replicas, for they may come back; as far as this node has the state of the meta group.
    var awaited: [String] {
        guard let meta = self.metaState else { return [] }
        let present = Set(self.state.withLock { $0.members }.filter { !$0.isDead }.map(\.id))
        let away = meta.members.filter { !$0.isLeaving && !$0.isEvicted && !present.contains($0.id) }
        guard !away.isEmpty else { return [] }
        let holders = Set(meta.placement.flatMap(\.replicas))
        return away.filter { holders.contains($0.id) }.map(\.name).sorted()
    }

    var short: [Partition: Int] { self.state.withLock { $0.controller.keeper.short } }

    /// The damage reports of this node's replicas, sorted by group.
    var damages: [ReplicaDamage] {
        let own = self.driver.withLock { $0 }?.inspect { $0.damages } ?? []
        return (own + self.surroundings.lanes.flatMap { $0.driver.inspect { $0.damages } }).sorted {
            $0.group < $1.group
        }
    }

    // MARK: Looking after the mesh

    /// Now and then, on the executor of the meta group, between its turns.
    private func look() {
        guard !self.state.withLock({ $0.isStopped }) else { return }
        self.lookOnce()
        let now = self.clock().now
        self.executor.execute(at: now + self.state.withLock { $0.controller.interval(at: now) }) { [weak self] in
            self?.look()
        }
    }

    /// An extra look of the meta group's leader, so that admitting, placing and ordering do not wait an interval each.
    private func lookSoon() {
        guard self.leader == self.local else { return }
        self.executor.execute { [weak self] in
            if self?.state.withLock({ $0.isStopped }) == false { self?.lookOnce() }
        }
    }

    private func lookOnce() {
        self.logNewDamage()
        guard self.isFounded else { return self.seekFounding() }
        let reports = self.surroundings.lanes.flatMap { $0.driver.inspect { $0.reports } }
        var authority = self.authority
        if let meta = authority?.state, meta.isFounded {
            authority?.unlogged = self.definitions.compare(with: meta.definitions)
            authority?.evicted = self.evictions.all
        }
        self.step(.look(reports, authority))
    }

    private func logNewDamage() {
        let damages = self.damages
        // A group that was rebuilt is forgotten, so that new damage is logged again.
        let told = self.state.withLock { exchange(&$0.toldDamaged, with: Set(damages.map(\.group))) }
        let fresh = damages.filter { !told.contains($0.group) }
        for warning in fresh.warnings { self.logger.error("\(warning.text)", metadata: ["hint": "\(warning.fix)"]) }
    }

    private func step(_ input: PlacementController.Input) {
        let effects = self.state.withLock { state in
            var effects: [PlacementController.Effect] = []
            state.controller.step(input, at: self.clock(), into: &effects)
            return effects
        }
        for effect in effects { self.perform(effect) }
    }

    private func perform(_ effect: PlacementController.Effect) {
        switch effect {
        case .send(let frame, let node): self.send(frame, to: node)
        case .submit(let input): self.submit(input)
        case .place(let partition, let voters):
            self.surroundings.lane(of: partition)?.driver.submit(.place(FirstGroups.group(of: partition), voters))
        case .handOver(let partition, let heir): self.surroundings.handOver(FirstGroups.group(of: partition), to: heir)
        case .remindOfDrain(self.local): self.surroundings.hosting?.hosted.drain()
        case .remindOfDrain(let node):
            _ = self.network.send([PeerFrame(kind: .query, body: QueryFrame.drain.encoded())], to: node)
        }
    }

    /// A proposal that the shard does not take has ended.
    func submit(_ input: MetaShard.Input) {
        guard self.driver.withLock({ $0 })?.submit(input) != .taken else { return }
        if case .request(_, .command(let number, _)) = input { self.ended(number, .notDone) }
    }

    // MARK: Frames

    func send(_ frame: PlacementFrame, to node: NodeID) {
        _ = self.network.send([PeerFrame(kind: .placement, body: frame.encoded())], to: node)
    }

    func received(_ frame: PlacementFrame, from node: NodeID) {
        switch frame {
        case .report: self.step(.frame(frame, from: node, self.authority))
        case .orders, .elsewhere(.some):
            self.noteFounding()
            self.step(.frame(frame, from: node, nil))
        case .elsewhere(nil), .stopping, .roles: self.step(.frame(frame, from: node, nil))
        case .mayFound:
            if self.isFounded { self.vote(.founded) }
            self.vote(.asked(by: node))
        case .foundingAnswer(let answer):
            if answer == .founded { self.noteFounding() }
            self.vote(.answered(answer, by: node))
        }
    }

    // MARK: The shard

    func perform(_ outputs: [(group: GroupID, output: Output)]) -> [ShardInput<Request>] {
        for (_, output) in outputs {
            switch output {
            case .applied(let id, _, let outcomes):
                self.ended(id, outcomes.first.map { .applied($0) } ?? .notDone)
                if outcomes.contains(.done), !self.state.withLock({ $0.controller.keeper.isOnlyMoving }) {
                    self.lookSoon()
                }
                for case .refused(let error) in outcomes {
                    self.logger.warning("the meta group rejected an automatic change", metadata: ["reason": "\(error)"])
                }
            case .refused(let id, _): self.ended(id, .notDone)
            case .unresolved(let id, _): self.ended(id, .unknown)
            case .values: break
            }
        }
        return []
    }

    private func ended(_ id: UInt64, _ ending: ProposalEnding) {
        self.step(.proposalEnded(id))
        self.granted(id, ending)
    }

    func strayed(_ requests: [(group: GroupID, request: Request)]) {
        for case (_, .command(let id, _)) in requests { self.ended(id, .notDone) }
    }

    func changed(_ roles: [ShardTurn<Request, Output>.RoleChange]) {
        for change in roles { self.step(.leader(change.leader(seenFrom: self.local))) }
    }

    func done(_ results: [(id: UInt64, result: GroupCommandResult)]) {
        for (id, result) in results { self.commandDone(id, result) }
    }
}
