internal import Logging
internal import MeshCore
internal import Synchronization

/// Stands between the shard of the meta group and the rest of the node: hands the group's leader its duties, carries reports
/// to it from the leaders of partitions here, and takes its orders to them.
final class MetaService: ShardService {
    typealias Lead = CommandLead<MetaState>
    typealias Request = Lead.Request
    typealias Output = Lead.Output

    struct State: Sendable {
        var keeper: MetaKeeper
        var vote: FoundingVote
        /// Groups are here, or were heard of.
        var isFounded = false
        var members: [MeshMember] = []
        /// Boots of members that are about to end, and so lead nothing more.
        var stopping: [NodeID: UInt64] = [:]
        /// As far as it is known here.
        var leader: NodeID?
        /// When it was last known.
        var ledAt: Instant?
        var isLeading = false
        /// A proposal is under way: the state will soon be another.
        var proposal: UInt64?
        var lastNumber: UInt64 = 0
        /// Of operators, by the numbers of their proposals.
        var wishes: [UInt64: @Sendable (ProposalEnding) -> Void] = [:]
        var reported: [GroupReport] = []
        var reportedAt = Instant(nanoseconds: 0)
        /// Of each partition, as the leader of the group said last.
        var replicasWanted: Int?
        /// What the shards were told last.
        var told: [Partition: [NodeID]] = [:]
        /// The meta group's own shard was told where its voters shall be.
        var hasPlacedMeta = false
        var isStopped = false

        /// They are gone, or back.
        mutating func forgetStopped() {
            self.stopping = self.stopping.filter { node, boot in
                self.members.contains { $0.id == node && $0.boot <= boot }
            }
        }

        /// Whoever stops keeps what it has and gets nothing, as if it had not been heard for a moment.
        var membersToPlanFor: [MeshMember] {
            self.members.map { member in
                var member = member
                if member.isAlive, self.stopping[member.id] != nil { member.health = .suspect }
                return member
            }
        }

        /// Somebody else is asked at the next look.
        mutating func forgetLeader() {
            self.leader = nil
            self.reportedAt = Instant(nanoseconds: 0)
        }
    }

    /// How often it is looked what is to be done, and how often reports go out though nothing has changed.
    private static let interval = Duration.milliseconds(500)
    private static let reportInterval = Duration.seconds(10)
    /// An election is over sooner, and its outcome known.
    private static let leaderlessAfter = Duration.seconds(10)

    let local: NodeID
    private let boot: UInt64
    let state: Mutex<State>
    let driver = Mutex<ShardDriver<Lead>?>(nil)
    let surroundings: PartitionSurroundings
    let storage: any Storage
    let definitions: any DefinitionRegistry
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
        definitions: any DefinitionRegistry, surroundings: PartitionSurroundings, logger: Logger,
        chosen: @escaping @Sendable () -> Void,
        done: @escaping @Sendable (UInt64, GroupCommandResult) -> Void
    ) {
        let local = configuration.local
        self.local = local
        self.boot = configuration.boot
        self.founders = configuration.founders
        self.state = Mutex(
            State(
                keeper: MetaKeeper(
                    local: local, placement: configuration.placement, replicas: configuration.replicas),
                vote: FoundingVote(local: local, founders: configuration.founders)))
        self.executor = configuration.executors[0]
        self.storage = storage
        self.definitions = definitions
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

    /// A leader that is gone names no successor; any other member does.
    func members(_ members: [MeshMember]) {
        self.state.withLock { state in
            state.members = members
            state.forgetStopped()
            guard let leader = state.leader, leader != self.local else { return }
            if !members.contains(where: { $0.id == leader && $0.isAlive }) { state.forgetLeader() }
        }
    }

    /// The state of the meta group as this node has it; nil if it has none.
    var metaState: MetaState? {
        self.driver.withLock { $0 }?.inspect { $0.state(of: FirstGroups.meta) }
    }
    /// What the meta group says, if this node has a replica of it, and what it was told otherwise.
    var replicasWanted: Int {
        self.metaState?.settings.replicas ?? self.state.withLock { $0.replicasWanted } ?? MeshSettings().replicas
    }
    var leader: NodeID? { self.state.withLock { $0.leader } }

    /// For so long that it is no election.
    func isLeaderless(at now: Instant) -> Bool {
        self.state.withLock { $0.ledAt.map { $0 + Self.leaderlessAfter < now } ?? false }
    }

    func mendOfShortness(wanted: Int) -> String {
        let members = self.state.withLock { $0.members }
        guard members.count(where: \.isAlive) >= wanted else {
            return "run \(wanted) nodes or more, and start again what is down"
        }
        let away = self.awaited
        guard let first = away.first else { return "more are being made" }
        return "start \(first)\(away.count > 1 ? " and \(away.count - 1) more" : "") again"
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

    var short: [Partition: Int] { self.state.withLock { $0.keeper.short } }

    // MARK: Looking after the mesh

    /// Now and then, on the executor of the meta group, between its turns.
    private func look() {
        guard !self.state.withLock({ $0.isStopped }) else { return }
        defer {
            self.executor.execute(at: self.clock().now + Self.interval) { [weak self] in self?.look() }
        }
        guard self.isFounded else { return self.seekFounding() }
        let looked = self.clock().now
        self.state.withLock { if $0.isLeading || $0.leader != nil || $0.ledAt == nil { $0.ledAt = looked } }
        let reports = self.surroundings.lanes.flatMap { $0.driver.inspect { $0.reports } }
        self.forgetOrders(besides: reports)
        let now = self.clock().now
        guard let driver = self.driver.withLock({ $0 }) else { return }
        if self.state.withLock({ $0.isLeading }), let meta = self.metaState, let voters = driver.inspect(Self.voters) {
            self.keep(reports, meta, voters: voters, driver, at: now)
            self.remindDrained(meta)
        } else {
            self.forgetMetaOrder(driver)
            self.report(reports, at: now)
        }
    }

    /// Nil before the state here has all that was decided.
    static func voters(_ shard: borrowing Shard<Lead>) -> [NodeID]? {
        guard let raft = shard.raft(of: FirstGroups.meta), raft.isReady else { return nil }
        return raft.replicas.voters.map(\.node)
    }

    private func keep(
        _ reports: [GroupReport], _ meta: MetaState, voters: [NodeID], _ driver: ShardDriver<Lead>, at now: Instant
    ) {
        let unknown = meta.isFounded ? self.definitions.compare(with: meta.definitions) : []
        let (duties, orders, proposal) = self.state.withLock {
            state -> (MetaKeeper.Duties, [NodeID: [PlacementOrder]], UInt64?) in
            state.keeper.received(reports, at: now)
            var duties = state.keeper.duties(meta, members: state.membersToPlanFor, voters: voters, at: now)
            if !unknown.isEmpty { duties.commands.append(.adopt(unknown)) }
            var orders = state.keeper.news(meta, at: now)
            orders[self.local] = state.keeper.orders(for: reports, meta)
            guard !duties.commands.isEmpty, state.proposal == nil else { return (duties, orders, nil) }
            state.lastNumber += 1
            state.proposal = state.lastNumber
            return (duties, orders, state.lastNumber)
        }
        if !duties.metaVoters.isEmpty {
            self.state.withLock { $0.hasPlacedMeta = true }
            driver.submit(.place(FirstGroups.meta, duties.metaVoters))
        }
        for (node, orders) in orders {
            if node == self.local {
                self.obey(orders)
            } else {
                self.send(.orders(orders, replicas: meta.settings.replicas), to: node)
            }
        }
        if let heir = duties.heir { self.handOver(to: heir, driver) }
        guard let proposal else { return }
        let entry = MetaEntry(at: self.clock().wall, duties.commands)
        if case .full = driver.submit(.request(FirstGroups.meta, .command(proposal, entry.encoded()))) {
            self.state.withLock { $0.proposal = nil }
        }
    }

    /// They may have no replica of the meta group, or have been started anew. Nobody waits for their answers.
    private func remindDrained(_ meta: MetaState) {
        for member in self.state.withLock({ $0.members })
        where !member.isDead && meta.member(member.id)?.isDraining == true {
            if member.id == self.local {
                self.surroundings.hosting?.hosted.drain()
            } else {
                _ = self.network.send([PeerFrame(kind: .query, body: QueryFrame.drain.encoded())], to: member.id)
            }
        }
    }

    private func handOver(to heir: NodeID, _ driver: ShardDriver<Lead>) {
        let replica = driver.inspect { shard in
            shard.raft(of: FirstGroups.meta)?.replicas.voters.first { $0.node == heir }
        }
        if let replica { driver.submit(.command(0, FirstGroups.meta, .transfer(to: replica))) }
    }

    /// To the leader of the meta group, or to anybody who may know it.
    private func report(_ reports: [GroupReport], at now: Instant) {
        let node = self.state.withLock { state -> NodeID? in
            let isDue = now >= state.reportedAt + Self.reportInterval
            // Whoever leads nothing hears in the answer how many replicas are wanted.
            guard isDue || reports != state.reported else { return nil }
            let others = state.members.filter { $0.isAlive && $0.id != self.local }.map(\.id)
            guard let node = state.leader ?? others.randomElement(), node != self.local else { return nil }
            state.reported = reports
            state.reportedAt = now
            return node
        }
        if let node { self.send(.report(reports), to: node) }
    }

    func send(_ frame: PlacementFrame, to node: NodeID) {
        _ = self.network.send([PeerFrame(kind: .placement, body: frame.encoded())], to: node)
    }

    /// Whoever leads again later must not bring replicas to where they were wanted in an earlier time.
    private func forgetOrders(besides reports: [GroupReport]) {
        let led = Set(reports.map(\.partition))
        let gone = self.state.withLock { state in
            let gone = state.told.keys.filter { !led.contains($0) }.sorted()
            for partition in gone { state.told[partition] = nil }
            return gone
        }
        for partition in gone {
            self.surroundings.lane(of: partition)?.driver.submit(.place(FirstGroups.group(of: partition), []))
        }
    }

    private func forgetMetaOrder(_ driver: ShardDriver<Lead>) {
        let isStale = self.state.withLock { state in
            defer { if !state.isLeading { state.hasPlacedMeta = false } }
            return !state.isLeading && state.hasPlacedMeta
        }
        if isStale { driver.submit(.place(FirstGroups.meta, [])) }
    }

    private func obey(_ orders: [PlacementOrder]) {
        for order in orders {
            guard let lane = self.surroundings.lane(of: order.partition) else { return }
            let group = FirstGroups.group(of: order.partition)
            let isNew = self.state.withLock {
                $0.told.updateValue(order.voters, forKey: order.partition) != order.voters
            }
            if isNew { lane.driver.submit(.place(group, order.voters)) }
            if let heir = order.heir, self.mayLead(heir.node) { self.surroundings.handOver(group, to: heir) }
        }
    }

    private func mayLead(_ node: NodeID) -> Bool {
        node != self.local && self.state.withLock { $0.stopping[node] == nil }
    }

    // MARK: Frames

    func received(_ frame: PlacementFrame, from node: NodeID) {
        switch frame {
        case .report(let reports):
            // A leader that was just elected may not have all that was decided, and would undo it.
            guard self.state.withLock({ $0.isLeading }), self.driver.withLock({ $0 })?.inspect(Self.voters) != nil,
                let meta = self.metaState, meta.isFounded
            else {
                let leader = self.state.withLock { $0.leader }
                return self.send(.elsewhere(leader == node ? nil : leader), to: node)
            }
            let now = self.clock().now
            // Only of what the sender itself leads.
            let own = reports.filter { $0.leader.node == node }
            let orders = self.state.withLock { state in
                state.keeper.received(own, at: now)
                return state.keeper.orders(for: own, meta)
            }
            self.send(.orders(orders, replicas: meta.settings.replicas), to: node)
        case .orders(let orders, let replicas):
            // Whoever gives them leads, or did until just now: what two leaders want in turns, Raft does one after the other.
            guard
                self.state.withLock({ state in
                    if !state.isLeading { (state.leader, state.replicasWanted) = (node, replicas) }
                    return !state.isLeading
                })
            else { return }
            self.noteFounding()
            self.obey(orders)
        case .elsewhere(let leader):
            self.state.withLock { state in
                state.forgetLeader()
                if leader != self.local { state.leader = leader }
            }
            if leader != nil { self.noteFounding() }
        case .stopping(let boot):
            self.state.withLock { state in
                state.stopping[node] = boot
                state.forgetStopped()
            }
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
                for case .refused(let error) in outcomes {
                    self.logger.warning("the mesh refuses what its keeper wanted", metadata: ["reason": "\(error)"])
                }
            case .refused(let id, _): self.ended(id, .notDone)
            case .unresolved(let id, _): self.ended(id, .unknown)
            case .values: break
            }
        }
        return []
    }

    private func ended(_ id: UInt64, _ ending: ProposalEnding) {
        self.state.withLock { if $0.proposal == id { $0.proposal = nil } }
        self.granted(id, ending)
    }

    func strayed(_ requests: [(group: GroupID, request: Request)]) {
        for case (_, .command(let id, _)) in requests { self.ended(id, .notDone) }
    }

    func changed(_ roles: [ShardTurn<Request, Output>.RoleChange]) {
        for change in roles {
            self.state.withLock { state in
                state.isLeading = change.role == .leader
                state.leader = state.isLeading ? self.local : change.leader?.node
                state.reported = []
                if !state.isLeading { state.proposal = nil }
            }
        }
    }

    func done(_ results: [(id: UInt64, result: GroupCommandResult)]) {
        for (id, result) in results { self.commandDone(id, result) }
    }
}

extension Shard where Lead == PartitionLead {
    /// Of the groups that are led here, in order.
    var reports: [GroupReport] {
        self.groups.compactMap { group in
            guard let partition = FirstGroups.partition(of: group), let replica = self.replicas[group],
                replica.raft.isReady
            else { return nil }
            let totals = replica.state.totals
            return GroupReport(
                partition: partition, leader: replica.raft.id, replicas: replica.raft.replicas,
                caughtUp: replica.raft.replicas.learners.filter { replica.raft.hasCaughtUp($0) },
                // Roughly what a new replica is sent, in steps, so that not every message makes a report; actors' values are
                // not counted.
                byteCount: ((totals.messageBytes + totals.timerBytes + UInt64(replica.raft.log.bytes)) >> 20) << 20)
        }
    }
}
