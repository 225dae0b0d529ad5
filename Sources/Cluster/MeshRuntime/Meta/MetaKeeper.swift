public import MeshAPI
public import MeshCore
public import MeshMailboxes
public import MeshPlacement
public import MeshRaft

/// What the leader of the meta group does beside leading: founds the mesh, admits who is there, and places replicas.
///
/// A value that is asked now and then. It keeps nothing that must not be lost: its decisions are in the log of the meta group,
/// and everything else is told again.
public struct MetaKeeper: Sendable {
    /// What is to be done now.
    public struct Duties: Sendable {
        public var commands: [MetaCommand] = []
        /// Where the voters of the meta group itself shall be; empty: wherever they are.
        public var metaVoters: [NodeID] = []
        /// Who shall lead the meta group instead of this node, which gives away what it has.
        public var heir: NodeID?
    }

    static let metaVotersMax = 5
    /// A leader that has not reported for so long leads no longer, or cannot be reached.
    private static let reportsCountFor = Duration.seconds(30)
    /// Time alone changes a plan too: whoever is back is trusted with leading after ten seconds.
    private static let planCountsFor = Duration.seconds(2)

    /// A leader that has not handed over in this time has a long turn. It is asked again after the pause, which is
    /// long enough for all other partitions to be asked meanwhile.
    private static let handoverTimeout = Duration.milliseconds(1_500)
    private static let handoverPause = Duration.seconds(60)
    /// A wiped node can be back before gossip has declared its predecessor dead, but not much earlier.
    private static let successionOverlap = Duration.seconds(60)

    private struct Report: Sendable {
        var group: GroupReport
        var at: Instant
        /// Its leader no longer reports it, and no other does yet.
        var isVacant = false
    }

    private let local: NodeID
    private let placement: Placement
    private let planner: PlacementPlanner
    /// For a mesh that begins here.
    private let replicas: Int
    private let planted: Planted<PartitionFlaw>
    private var roles: RoleAssignment
    private var reports: [Partition: Report] = [:]
    /// Admitted members that gossip does not know, since when: a node that was just started has met nobody yet, and must not
    /// take that for their death.
    private var missing: [NodeID: Instant] = [:]
    /// Members that are down, and whose name a new node has taken.
    private var superseded: Set<NodeID> = []
    /// Members that were suspected or dead at some time.
    private var missed: Set<NodeID> = []
    public private(set) var heirs: [Partition: ReplicaID] = [:]
    /// Partitions with fewer replicas than are asked for, for people.
    public private(set) var short: [Partition: Int] = [:]
    /// The last plan, and what it was made from: most looks find nothing new.
    private var planned: (view: PlacementView, plan: PlacementPlan)?
    /// The version of the state on which the last plan was made, if it changes nothing.
    private var settledAt: LogIndex?
    /// Partitions that will be moved later, for want of room or of a quorum.
    private var waiting: Set<Partition> = []
    /// When partitions were last given replicas that they lacked, or a new batch of handovers was planned.
    private(set) var batchAt: Instant?
    /// The latest plan moves replicas and adds no missing one, so nothing waits for it.
    private(set) var isOnlyMoving = false
    /// Since when the leaders of these partitions have been asked to hand over.
    private var askedSince: [Partition: Instant] = [:]
    /// Partitions whose leaders did not hand over, and until when they are left alone.
    private var busyUntil: [Partition: Instant] = [:]

    public init(
        local: NodeID, placement: Placement, replicas: Int = MeshSettings().replicas,
        planted: Planted<PartitionFlaw> = Planted()
    ) {
        self.local = local
        self.placement = placement
        self.planner = PlacementPlanner(placement)
        self.replicas = replicas
        self.planted = planted
        self.roles = RoleAssignment(planted: planted)
    }

    /// - Parameter node: leads these partitions, and no others.
    public mutating func received(_ reports: [GroupReport], from node: NodeID? = nil, at now: Instant) {
        for (partition, report) in self.reports where report.group.leader.node == node {
            self.reports[partition]?.isVacant = true
        }
        for report in reports where Int(report.partition.index) < self.placement.partitions {
            self.reports[report.partition] = Report(group: report, at: now)
        }
    }

    /// As the leader of the meta group, on its state.
    public mutating func duties(
        _ state: MetaState, members: [MeshMember], voters: [NodeID], at now: Instant
    ) -> Duties {
        var duties = Duties()
        guard let own = members.first(where: { $0.id == self.local }) else { return duties }
        guard state.isFounded else {
            duties.commands = [
                .found(partitions: self.placement.partitions, Self.admitted(own)), .setReplicas(self.replicas),
            ]
            duties.commands += self.versionRaise(state, members, at: now)
            return duties
        }
        self.noteMissing(state, members, at: now)
        self.superseded = Set(state.members.filter { self.isSuperseded($0, members) }.map(\.id))
        duties.commands = self.admissions(state, members, voters: voters, at: now) + self.departures(state, members)
        if duties.commands.isEmpty { duties.commands = self.versionRaise(state, members, at: now) }
        if duties.commands.isEmpty { duties.commands = self.roleChange(state, members, voters: voters, at: now) }
        duties.metaVoters = self.metaVoters(state, members, now: voters, at: now)
        if let admitted = state.member(self.local), admitted.isDraining || admitted.role != .holder {
            duties.heir = voters.first { node in
                state.member(node)?.takesReplicas == true && members.contains { $0.id == node && $0.isAlive }
            }
        }
        let plan = self.plan(self.view(state, members, at: now))
        self.short = plan.short
        let formerHeirs = exchange(&self.heirs, with: [:])
        for step in plan.steps {
            if case .transfer(let heir) = step.action { self.heirs[step.partition] = heir }
        }
        self.noteBusyPartitions(at: now)
        self.settledAt = duties.commands.isEmpty && plan.changes.isEmpty ? state.version : nil
        self.waiting = plan.waiting
        // A plan is made on one version of the state: what changes it comes first, and the plan with the next look.
        if duties.commands.isEmpty, !plan.changes.isEmpty {
            duties.commands = [.place(plan.changes, expects: state.version)]
        }
        let grows = plan.changes.contains { $0.reason == .missing || $0.reason <= .dead }
        if grows || (!self.heirs.isEmpty && self.heirs != formerHeirs) { self.batchAt = now }
        self.isOnlyMoving = !grows && !plan.changes.isEmpty
        return duties
    }

    /// For leaders that do not know yet what is wanted of them: asked as they report, they would hear it seconds later.
    public func news(_ state: MetaState, at now: Instant) -> [NodeID: [PlacementOrder]] {
        let untold = state.placement.indices.compactMap { index -> GroupReport? in
            let partition = Partition(index: UInt16(index))
            guard let report = self.report(of: partition, at: now) else { return nil }
            let isThere = report.replicas.voters.map(\.node) == state.placement[index].replicas
            return isThere && self.heirs[partition] == nil ? nil : report
        }
        return Dictionary(grouping: untold, by: \.leader.node).mapValues { self.orders(for: $0, state) }
    }

    /// How far a member has given away what it has.
    public func progress(of node: NodeID, _ state: MetaState, voters: [NodeID], at now: Instant) -> DrainProgress? {
        guard let member = state.member(node) else { return nil }
        var progress = DrainProgress(standing: member.standing, isVoterOfMeta: voters.contains(node))
        // A leader of the meta group that was just elected has heard of no group yet: what it does not know is not done.
        var unfinished = 0
        for (index, placed) in state.placement.enumerated() {
            let partition = Partition(index: UInt16(index))
            let report = self.report(of: partition, at: now)
            let isWanted = placed.replicas.contains(node)
            if isWanted { progress.wanted += 1 }
            if isWanted, report == nil || self.waiting.contains(partition) { unfinished += 1 }
            // Without a report, a partition's leader is unknown, and nothing moves until it has one.
            // It is also unknown whether the partition has removed a leaving member.
            let isHeld = report.map { $0.replicas.replica(on: node) != nil } ?? (isWanted || member.isLeaving)
            if isHeld { progress.replicas += 1 }
            if report?.leader.node == node { progress.leads += 1 }
        }
        progress.isSettled =
            self.settledAt == state.version && unfinished == 0 && progress.leads == 0
            && progress.replicas == progress.wanted
        return progress
    }

    private func report(of partition: Partition, at now: Instant) -> GroupReport? {
        guard let report = self.reports[partition], now < report.at + Self.reportsCountFor else { return nil }
        return report.group
    }

    /// What the leaders of these partitions shall do.
    public func orders(for reports: [GroupReport], _ state: MetaState) -> [PlacementOrder] {
        reports.compactMap { report in
            let index = Int(report.partition.index)
            guard index < state.placement.count else { return nil }
            return PlacementOrder(
                partition: report.partition, voters: state.placement[index].replicas,
                heir: self.heirs[report.partition])
        }
    }

    // MARK: Members

    private static func admitted(_ member: MeshMember) -> AdmittedMember {
        AdmittedMember(
            id: member.id, name: clipped(member.name, toBytes: AdmittedMember.textBytesMax), endpoint: member.endpoint,
            supports: member.supports)
    }

    /// Present members that hold the token, and members whose name, place or version has changed.
    private func admissions(_ state: MetaState, _ members: [MeshMember], voters: [NodeID], at now: Instant)
        -> [MetaCommand]
    {
        let fresh = members.filter { member in
            guard member.isAlive, member.supports >= state.entryVersion else { return false }
            guard let known = state.member(member.id) else { return true }
            let told = Self.admitted(member)
            return !known.isEvicted
                && (known.name, known.endpoint, known.supports) != (told.name, told.endpoint, told.supports)
        }
        let commands = fresh.map { member -> MetaCommand in
            var admitted = Self.admitted(member)
            admitted.role =
                state.member(member.id)?.role ?? RoleAssignment.first(of: member, self.holdings(voters, at: now))
            return .admit(admitted)
        }
        return Array(commands.prefix(MetaEntry.commandsMax / 2))
    }

    private mutating func roleChange(_ state: MetaState, _ members: [MeshMember], voters: [NodeID], at now: Instant)
        -> [MetaCommand]
    {
        var roles = self.roles
        defer { self.roles = roles }
        return roles.change(state, members, self.holdings(voters, at: now), at: now)
    }

    private func holdings(_ voters: [NodeID], at now: Instant) -> RoleAssignment.Holdings {
        let reports = self.reports.values.filter { now < $0.at + Self.reportsCountFor }
        return RoleAssignment.Holdings(
            nodes: Set(reports.flatMap(\.group.replicas.all).map(\.node) + voters),
            reportedAt: reports.count == self.placement.partitions ? reports.map(\.at).min() : nil)
    }

    /// Raises the version of log entries as far as the members allow; empty if they allow no more.
    ///
    /// A member that is not waited for is recorded as upgraded, which is safe: its streams are refused unless it is.
    private func versionRaise(_ state: MetaState, _ members: [MeshMember], at now: Instant) -> [MetaCommand] {
        guard state.entryVersion < MeshVersion.current else { return [] }
        // No member is waited for to reach `previous`, since this node refuses older ones from its start.
        let version = self.mayUseCurrentVersion(state, members, at: now) ? MeshVersion.current : MeshVersion.previous
        guard state.entryVersion < version else { return [] }
        var commands: [MetaCommand] = []
        for var old in state.members where !old.isEvicted && old.supports < version {
            old.supports = version
            commands.append(.admit(old))
        }
        return Array((commands + [.raiseVersion(version)]).prefix(MetaEntry.commandsMax / 2))
    }

    /// Whether every member supports `MeshVersion.current`, except those that are gone and hold no replica.
    ///
    /// A member that has left, was replaced or is away without replicas would otherwise block the raise for ever.
    private func mayUseCurrentVersion(_ state: MetaState, _ members: [MeshMember], at now: Instant) -> Bool {
        guard members.allSatisfy({ $0.isDead || $0.supports >= MeshVersion.current }) else { return false }
        return state.members.filter { !$0.isEvicted && $0.supports < MeshVersion.current }.allSatisfy { old in
            guard let since = self.deadSince(old.id, members) else { return false }
            let isGone =
                old.isLeaving || old.role == .withoutReplicas || self.superseded.contains(old.id)
                || now >= since + state.settings.replaceAfter
            return isGone && !state.placement.contains { $0.replicas.contains(old.id) }
        }
    }

    private func deadSince(_ node: NodeID, _ members: [MeshMember]) -> Instant? {
        if case .dead(let since)? = members.first(where: { $0.id == node })?.health { return since }
        return self.missing[node]
    }

    /// The old member is not evicted: if two machines merely share a name, it can come back.
    private func isSuperseded(_ old: AdmittedMember, _ members: [MeshMember]) -> Bool {
        guard !old.isEvicted, let down = self.deadSince(old.id, members) else { return false }
        return members.contains { new in
            guard new.name == old.name, case .alive(let since) = new.health else { return false }
            return down < since + Self.successionOverlap
        }
    }

    /// Who goes says so by gossip for as long as it gives away what it has, and no longer says it when it is back.
    private func departures(_ state: MetaState, _ members: [MeshMember]) -> [MetaCommand] {
        let turned = members.filter { member in
            guard member.isAlive, let known = state.member(member.id) else { return false }
            return !known.isEvicted && known.isLeaving != member.isLeaving
        }
        return turned.prefix(MetaEntry.commandsMax / 2).map { $0.isLeaving ? .leave($0.id) : .cancelDrain($0.id) }
    }

    /// Few changes: whoever is one stays one unless it is gone for long, and others fill up to an odd number.
    private func metaVoters(
        _ state: MetaState, _ members: [MeshMember], now voters: [NodeID], at now: Instant
    ) -> [NodeID] {
        func mayStay(_ node: NodeID) -> Bool {
            guard let known = state.member(node), !known.isEvicted, !known.isLeaving, !self.superseded.contains(node)
            else { return false }
            return self.deadSince(node, members).map { now < $0 + state.settings.replaceAfter } ?? true
        }
        var staying = state.members.filter { $0.role == .holder && mayStay($0.id) }
        if self.planted(.everyMemberVotes) { staying = state.members.filter { mayStay($0.id) } }
        let able = staying.filter { !$0.isDraining }.map(\.id)
        let kept = voters.filter(able.contains)
        // One that is drained goes if another takes its place; one voter less would help nobody.
        let spare = staying.filter(\.isDraining).map(\.id).filter(voters.contains)
        let joining = able.filter { node in
            !kept.contains(node) && members.contains { $0.id == node && $0.isAlive }
        }
        var candidates = kept + joining + spare
        // One that hands over stays only while the group would be smaller than a partition without it.
        let handing = voters.filter {
            state.member($0)?.role == .handingOver && mayStay($0) && !candidates.contains($0)
        }
        if !handing.isEmpty {
            // The group may shrink, and must not keep a member that is down in the place of one that runs.
            let alive = Set(members.filter(\.isAlive).map(\.id))
            candidates = candidates.filter(alive.contains) + candidates.filter { !alive.contains($0) }
        }
        candidates += handing.prefix(max(0, state.settings.replicas - candidates.count))
        let most = min(Self.metaVotersMax, candidates.count)
        let size = most > 2 && most.isMultiple(of: 2) ? most - 1 : most
        return Array(candidates.prefix(max(size, 1))).sorted()
    }

    // MARK: The planner's view

    private mutating func noteMissing(_ state: MetaState, _ members: [MeshMember], at now: Instant) {
        let known = Set(members.map(\.id))
        for member in state.members where !known.contains(member.id) && self.missing[member.id] == nil {
            self.missing[member.id] = now
        }
        for node in known { self.missing[node] = nil }
        self.missed = self.missed.intersection(known).union(members.filter { !$0.isAlive }.map(\.id))
    }

    /// Few handovers are ordered at a time, so those that are declined must make room for others.
    private mutating func noteBusyPartitions(at now: Instant) {
        self.busyUntil = self.busyUntil.filter { now < $0.value }
        self.askedSince = self.askedSince.filter { self.heirs[$0.key] != nil }
        for partition in self.heirs.keys {
            let since = self.askedSince[partition] ?? now
            self.askedSince[partition] = since
            if now >= since + Self.handoverTimeout { self.busyUntil[partition] = now + Self.handoverPause }
        }
    }

    private mutating func plan(_ view: PlacementView) -> PlacementPlan {
        if let (old, plan) = self.planned, view.now < old.now + Self.planCountsFor, view.members == old.members,
            view.groups == old.groups, view.replicasWanted == old.replicasWanted, view.replaceAfter == old.replaceAfter
        {
            return plan
        }
        let plan = self.planner.plan(view)
        self.planned = (view, plan)
        return plan
    }

    private func view(_ state: MetaState, _ members: [MeshMember], at now: Instant) -> PlacementView {
        let known = Dictionary(members.map { ($0.id, $0) }) { first, _ in first }
        // On an overloaded mesh elections take seconds, and further handovers would leave ever more without a leader.
        let isElecting = self.reports.values.contains { $0.isVacant && now < $0.at + Self.reportsCountFor }
        var view = state.placementView(at: now) { admitted in
            let member = known[admitted.id]
            return (
                member?.zone ?? "", PlacementView.Member.weightDefault,
                member?.health ?? .dead(since: self.missing[admitted.id] ?? now), member?.isFull ?? false
            )
        } group: { partition in
            self.report(of: partition, at: now).map { report in
                var group = PlacementView.Group(
                    partition: partition, replicas: report.replicas, leader: report.leader,
                    caughtUp: report.caughtUp, byteCount: Int(clamping: report.byteCount))
                group.isBusy = isElecting || self.busyUntil[partition] != nil
                return group
            }
        }
        for place in view.members.indices {
            let id = view.members[place].id
            view.members[place].isSuperseded = self.superseded.contains(id)
            view.members[place].isNew = known[id]?.boot == 1 && !self.missed.contains(id)
        }
        return view
    }
}
