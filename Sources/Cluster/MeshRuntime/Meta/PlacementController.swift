public import MeshCore
public import MeshMailboxes
public import MeshPlacement
public import MeshRaft

/// A node's part in placing replicas: it reports what it leads to the leader of the meta group and obeys what comes back. Where it is
/// that leader, it has its `MetaKeeper` decide, and gives the orders.
///
/// A value, stepped by `MetaService` in the daemon and by the simulator. Any frame may get lost: everything is said again.
public struct PlacementController: Sendable {
    /// The meta group as its leader has it, once that has applied all that was decided: before, it would undo some of it.
    public struct Authority: Sendable {
        public var state: MetaState
        public var voters: [ReplicaID]
        /// Definitions that members know and the log does not.
        var unlogged: [AppliedDefinition] = []
        /// Nodes that the members refuse, whether or not the log says so yet.
        var evicted: [NodeID] = []
    }

    public enum Input: Sendable {
        /// Once in each `interval`, with the groups that are led here.
        case look([GroupReport], Authority?)
        case frame(PlacementFrame, from: NodeID, Authority?)
        case members([MeshMember])
        /// Whom the replica of the meta group here follows; this node, if it leads.
        case leader(NodeID?)
        /// Whatever came of it.
        case proposalEnded(UInt64)
    }

    public enum Effect: Sendable {
        case send(PlacementFrame, to: NodeID)
        /// To the shard of the meta group.
        case submit(MetaShard.Input)
        /// Where the voters of a partition shall be; empty: wherever they are.
        case place(Partition, [NodeID])
        case handOver(Partition, to: ReplicaID)
        /// That member is to hear that it is drained: it may have no replica of the meta group, or have been started anew.
        case remindOfDrain(NodeID)
    }

    public static let interval = Duration.milliseconds(500)
    /// The interval while missing replicas are added or leaders hand over, and how long it lasts after the latest batch.
    private static let batchInterval = Duration.milliseconds(50)
    private static let batchLasts = Duration.milliseconds(500)
    /// Reports go out so often though nothing has changed.
    private static let reportInterval = Duration.seconds(10)
    /// An election is over sooner, and its outcome known.
    static let leaderlessAfter = Duration.seconds(10)

    private let local: NodeID
    private var random: RandomSource
    private(set) var keeper: MetaKeeper
    private(set) var members: [MeshMember] = []
    /// Boots of members that are about to end, and so lead nothing more.
    private var stopping: [NodeID: UInt64] = [:]
    /// The leader of the meta group, as far as this node knows.
    private(set) var leader: NodeID?
    /// When it was last known.
    private var ledAt: Instant?
    /// A proposal is under way: the state will soon be another.
    private var proposal: UInt64?
    private var lastProposal: UInt64 = 0
    private var reported: [GroupReport] = []
    /// The partitions that were led here at the last look, and when they last changed.
    private var led: [Partition] = []
    private var ledChangedAt: Instant?
    private var reportAt = Instant(nanoseconds: 0)
    /// The desired number of replicas per partition, as last announced by the meta group's leader.
    private(set) var replicasWanted: Int?
    /// The roles of the members that decline replicas, as last announced by the meta group's leader.
    private var roles: [NodeID: ReplicaRole] = [:]
    /// What the shards were told last.
    private var told: [Partition: [NodeID]] = [:]
    /// The meta group's own shard was told where its voters shall be.
    private var hasPlacedMeta = false

    /// - Parameter replicas: of each partition, if the mesh begins here.
    public init(
        local: NodeID, placement: Placement, replicas: Int, seed: UInt64, planted: Planted<PartitionFlaw> = Planted()
    ) {
        self.local = local
        self.random = RandomSource(seed: seed)
        self.keeper = MetaKeeper(local: local, placement: placement, replicas: replicas, planted: planted)
    }

    private var isLeading: Bool { self.leader == self.local }

    /// The time until the next look. The planner moves a small batch of partitions at a time, so the next batch should
    /// start as soon as one is done. A mesh too busy to finish a batch quickly gets the normal interval.
    func interval(at now: Instant) -> Duration {
        let isRecent = { (instant: Instant?) in instant.map { now < $0 + Self.batchLasts } ?? false }
        return isRecent(self.keeper.batchAt) || isRecent(self.ledChangedAt) ? Self.batchInterval : Self.interval
    }

    /// The members with their roles. Until a leader has announced them, this node's own replica of the meta group tells.
    public func withRoles(_ members: [MeshMember], _ meta: MetaState?) -> [MeshMember] {
        members.map { member in
            var member = member
            if member.declinesReplicas { member.role = self.roles[member.id] ?? meta?.member(member.id)?.role }
            return member
        }
    }

    /// For so long that it is no election.
    func isLeaderless(at now: Instant) -> Bool { self.ledAt.map { $0 + Self.leaderlessAfter < now } ?? false }

    /// A request for the meta group's shard, under a number that no other has.
    public mutating func request(_ commands: [MetaCommand], at wall: UInt64) -> (number: UInt64, input: MetaShard.Input)
    {
        self.lastProposal += 1
        let entry = MetaEntry(at: wall, commands).encoded()
        return (self.lastProposal, .request(FirstGroups.meta, .command(self.lastProposal, entry)))
    }

    public mutating func step(_ input: Input, at moment: Moment, into effects: inout [Effect]) {
        switch input {
        case .look(let reports, let authority):
            if self.leader != nil || self.ledAt == nil { self.ledAt = moment.now }
            let led = reports.map(\.partition)
            if led != self.led { (self.led, self.ledChangedAt) = (led, moment.now) }
            self.forgetOrders(besides: reports, into: &effects)
            guard self.isLeading, let authority else { return self.report(reports, at: moment.now, into: &effects) }
            self.keep(reports, authority, at: moment, into: &effects)
        case .frame(let frame, let node, let authority):
            self.received(frame, from: node, authority, at: moment.now, into: &effects)
        case .members(let members):
            self.members = members
            self.forgetStopped()
            // A leader that is gone names no successor; any other member does.
            guard let leader = self.leader, !self.isLeading else { return }
            if !members.contains(where: { $0.id == leader && $0.isAlive }) { self.reportSoon(to: nil) }
        case .leader(let leader):
            self.reportSoon(to: leader)
            if !self.isLeading { self.proposal = nil }
        case .proposalEnded(let number): if self.proposal == number { self.proposal = nil }
        }
    }

    private mutating func received(
        _ frame: PlacementFrame, from node: NodeID, _ authority: Authority?, at now: Instant,
        into effects: inout [Effect]
    ) {
        switch frame {
        case .report(let reports):
            guard self.isLeading, let meta = authority?.state, meta.isFounded else {
                return effects.append(.send(.elsewhere(self.leader == node ? nil : self.leader), to: node))
            }
            // Only of what the sender itself leads.
            let own = reports.filter { $0.leader.node == node }
            self.keeper.received(own, from: node, at: now)
            let orders = self.keeper.orders(for: own, meta)
            effects.append(.send(.orders(orders, replicas: meta.settings.replicas), to: node))
            if !self.roles.isEmpty { effects.append(.send(.roles(self.roles), to: node)) }
        case .roles(let roles): if !self.isLeading { self.roles = roles }
        case .orders(let orders, let replicas) where !self.isLeading:
            // Whoever gives them leads, or did until just now: what two leaders want in turns, Raft does one after the other.
            self.leader = node
            self.replicasWanted = replicas
            self.obey(orders, into: &effects)
        case .elsewhere(let leader) where !self.isLeading: self.reportSoon(to: leader == self.local ? nil : leader)
        case .stopping(let boot):
            self.stopping[node] = boot
            self.forgetStopped()
        case .orders, .elsewhere, .mayFound, .foundingAnswer: break
        }
    }

    /// They are gone, or back.
    private mutating func forgetStopped() {
        self.stopping = self.stopping.filter { [members] node, boot in
            members.contains { $0.id == node && $0.boot <= boot }
        }
    }

    // MARK: Leading the meta group

    private mutating func keep(
        _ reports: [GroupReport], _ authority: Authority, at moment: Moment, into effects: inout [Effect]
    ) {
        let meta = authority.state
        self.keeper.received(reports, from: self.local, at: moment.now)
        var duties = self.keeper.duties(
            meta, members: self.membersToPlanFor, voters: authority.voters.map(\.node), at: moment.now)
        if !authority.unlogged.isEmpty { duties.commands.append(.adopt(authority.unlogged)) }
        duties.commands += authority.evicted.filter { meta.member($0)?.isEvicted == false }
            .prefix(MetaEntry.commandsMax - duties.commands.count).map { .evict($0, reason: "by an operator") }
        if !duties.metaVoters.isEmpty {
            self.hasPlacedMeta = true
            effects.append(.submit(.place(FirstGroups.meta, duties.metaVoters)))
        }
        self.announceRoles(meta, into: &effects)
        // Before the orders: a node that is drained hands over whatever turns are in progress.
        for member in self.members where !member.isDead && meta.member(member.id)?.isDraining == true {
            effects.append(.remindOfDrain(member.id))
        }
        self.obey(self.keeper.orders(for: reports, meta), into: &effects)
        for (node, orders) in self.keeper.news(meta, at: moment.now).sorted(by: { $0.key < $1.key })
        where node != self.local {
            effects.append(.send(.orders(orders, replicas: meta.settings.replicas), to: node))
        }
        if let heir = authority.voters.first(where: { $0.node == duties.heir }) {
            effects.append(.submit(.command(0, FirstGroups.meta, .transfer(to: heir))))
        }
        if !duties.commands.isEmpty, self.proposal == nil {
            let (number, input) = self.request(duties.commands, at: moment.wall)
            self.proposal = number
            effects.append(.submit(input))
        }
    }

    /// A member that misses this hears it in the answer to its next report.
    private mutating func announceRoles(_ meta: MetaState, into effects: inout [Effect]) {
        let roles = meta.roles(among: self.members)
        guard roles != self.roles else { return }
        self.roles = roles
        for member in self.members where member.isAlive && member.id != self.local {
            effects.append(.send(.roles(roles), to: member.id))
        }
    }

    /// Whoever stops keeps what it has and gets nothing, as if it had not been heard for a moment.
    private var membersToPlanFor: [MeshMember] {
        self.members.map { member in
            var member = member
            if member.isAlive, self.stopping[member.id] != nil { member.health = .suspect }
            return member
        }
    }

    // MARK: Leading partitions

    /// At the next look; to anybody who may know the leader, if none is named.
    private mutating func reportSoon(to leader: NodeID?) {
        self.leader = leader
        self.reportAt = Instant(nanoseconds: 0)
    }

    /// Also who leads nothing: it hears in the answer how many replicas are wanted.
    private mutating func report(_ reports: [GroupReport], at now: Instant, into effects: inout [Effect]) {
        guard now >= self.reportAt || reports != self.reported, !self.isLeading else { return }
        let others = self.members.filter { $0.isAlive && $0.id != self.local && $0.role != .withoutReplicas }.map(\.id)
        guard let node = self.leader ?? others.randomElement(using: &self.random) else { return }
        self.reported = reports
        self.reportAt = now + Self.reportInterval
        effects.append(.send(.report(reports), to: node))
    }

    private mutating func obey(_ orders: [PlacementOrder], into effects: inout [Effect]) {
        for order in orders {
            if self.told.updateValue(order.voters, forKey: order.partition) != order.voters {
                effects.append(.place(order.partition, order.voters))
            }
            if let heir = order.heir, heir.node != self.local, self.stopping[heir.node] == nil {
                effects.append(.handOver(order.partition, to: heir))
            }
        }
    }

    /// Whoever leads again later must not bring replicas to where they were wanted in an earlier time.
    private mutating func forgetOrders(besides reports: [GroupReport], into effects: inout [Effect]) {
        let led = Set(reports.map(\.partition))
        for partition in self.told.keys.filter({ !led.contains($0) }).sorted() {
            self.told[partition] = nil
            effects.append(.place(partition, []))
        }
        guard self.hasPlacedMeta, !self.isLeading else { return }
        self.hasPlacedMeta = false
        effects.append(.submit(.place(FirstGroups.meta, [])))
    }
}

public typealias MetaShard = Shard<CommandLead<MetaState>>

extension MetaShard {
    /// Nil unless the meta group is led here, and its state here has all that was decided.
    public var authority: PlacementController.Authority? {
        guard let replica = self.replicas[FirstGroups.meta], replica.values.isReady else { return nil }
        return PlacementController.Authority(state: replica.state, voters: replica.raft.replicas.voters)
    }
}

extension Shard where Lead == PartitionLead {
    /// A report for each group that this shard leads, in group order.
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
