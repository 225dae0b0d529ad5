import MeshAPI
import MeshCore
import MeshPlacement
import MeshRaft
import MeshRuntime
import Testing

/// The state of a meta group that applies at once what its keeper wants.
private struct Mesh {
    static func node(_ number: UInt64) -> NodeID { NodeID(high: 0, low: number) }
    static let placement = Placement(cluster: ClusterID(high: 1, low: 2), partitions: 4)

    var keeper = MetaKeeper(local: Self.node(1), placement: Self.placement)
    var state = MetaState()
    var members: [MeshMember] = []
    var voters: [NodeID] = [Self.node(1)]
    var now = Instant(nanoseconds: 1_000_000_000_000)
    private var index: LogIndex = 0

    init(members count: UInt64) {
        for number in 1...count { self.join(number) }
    }

    mutating func join(_ number: UInt64) {
        self.members.append(
            MeshMember(
                id: Self.node(number), name: "node\(number)", endpoint: Endpoint(ipv4: 1, port: UInt16(number)),
                health: .alive(since: self.now)))
    }

    /// One look of the keeper, and what comes of it.
    @discardableResult
    mutating func look() -> MetaKeeper.Duties {
        let duties = self.keeper.duties(self.state, members: self.members, voters: self.voters, at: self.now)
        if !duties.commands.isEmpty { self.apply(duties.commands) }
        if !duties.metaVoters.isEmpty { self.voters = duties.metaVoters }
        return duties
    }

    mutating func apply(_ command: MetaCommand) { self.apply([command]) }

    private mutating func apply(_ commands: [MetaCommand]) {
        self.index += 1
        var batch = StateBatch()
        let entry = LogEntry(index: self.index, term: 1, kind: .command, payload: MetaEntry(at: 0, commands).encoded())
        let outcomes = self.state.apply([entry], into: &batch)
        for case .refused(let error) in outcomes.joined() { Issue.record("refused: \(error)") }
    }

    /// Leaders say that their groups are where they shall be.
    mutating func report(ledBy leader: UInt64 = 1) {
        let reports = self.state.placement.enumerated().map { index, placed in
            GroupReport(
                partition: Partition(index: UInt16(index)), leader: ReplicaID(node: Self.node(leader), addedAt: 0),
                replicas: ReplicaSet(voters: placed.replicas.map { ReplicaID(node: $0, addedAt: 0) }), caughtUp: [],
                byteCount: 0)
        }
        self.keeper.received(reports, at: self.now)
    }

    /// The same, but for those that have no quorum.
    mutating func reportLiving() {
        let alive = Set(self.members.filter { if case .alive = $0.health { true } else { false } }.map(\.id))
        let reports = self.state.placement.enumerated().compactMap { index, placed -> GroupReport? in
            let there = placed.replicas.filter(alive.contains)
            guard there.count * 2 > placed.replicas.count else { return nil }
            return GroupReport(
                partition: Partition(index: UInt16(index)), leader: ReplicaID(node: there[0], addedAt: 0),
                replicas: ReplicaSet(voters: placed.replicas.map { ReplicaID(node: $0, addedAt: 0) }), caughtUp: [],
                byteCount: 0)
        }
        self.keeper.received(reports, at: self.now)
    }

    mutating func settle() {
        for _ in 0..<6 {
            self.look()
            self.report()
        }
    }
}

@Suite("The keeper of a mesh") struct MetaKeeperTests {
    @Test("founds it with itself, and admits who is there") func founds() {
        var mesh = Mesh(members: 3)
        mesh.look()
        #expect(mesh.state.isFounded)
        #expect(mesh.state.partitions == 4)
        #expect(mesh.state.members.map(\.id) == [Mesh.node(1)])
        mesh.look()
        #expect(mesh.state.members.map(\.id) == (1...3).map(Mesh.node))
    }

    @Test("gives every partition three voters once there are three members, and the meta group too") func grows() {
        var mesh = Mesh(members: 3)
        mesh.settle()
        #expect(mesh.state.placement.allSatisfy { $0.replicas == (1...3).map(Mesh.node) })
        #expect(mesh.voters == (1...3).map(Mesh.node))
        let duties = mesh.look()
        #expect(duties.commands.isEmpty)
    }

    @Test("gives leaderships to new members at once, and to restarted ones after ten seconds", arguments: [1, 2])
    func spreads(boot: UInt64) {
        var mesh = Mesh(members: 3)
        for place in mesh.members.indices { mesh.members[place].boot = boot }
        mesh.settle()
        #expect(Set(mesh.keeper.heirs.values.map(\.node)) == (boot == 1 ? [Mesh.node(2), Mesh.node(3)] : []))
        mesh.now = mesh.now + .seconds(10)
        mesh.look()
        #expect(Set(mesh.keeper.heirs.values.map(\.node)) == [Mesh.node(2), Mesh.node(3)])
    }

    @Test("orders no handover for balance while a partition is between two leaders") func waitsForElection() {
        var mesh = Mesh(members: 3)
        for place in mesh.members.indices { mesh.members[place].boot = 1 }
        mesh.settle()
        #expect(!mesh.keeper.heirs.isEmpty)
        mesh.keeper.received([], from: Mesh.node(1), at: mesh.now)
        mesh.look()
        #expect(mesh.keeper.heirs.isEmpty)
        mesh.report()
        mesh.look()
        #expect(!mesh.keeper.heirs.isEmpty)
    }

    @Test(
        "keeps the meta group's voters odd, and at most five",
        arguments: [(1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (9, 5)])
    func metaVoters(_ members: Int, _ voters: Int) {
        var mesh = Mesh(members: UInt64(members))
        mesh.settle()
        #expect(mesh.voters.count == voters)
        #expect(mesh.voters.contains(Mesh.node(1)))
    }

    @Test("does not take a member that it has not met since its start for dead") func notMet() {
        var mesh = Mesh(members: 4)
        mesh.settle()
        let placed = mesh.state.placement.map(\.replicas)
        // Started again: gossip knows nobody yet.
        mesh.keeper = MetaKeeper(local: Mesh.node(1), placement: Mesh.placement)
        mesh.members = Array(mesh.members.prefix(1))
        mesh.settle()
        #expect(mesh.state.placement.map(\.replicas) == placed)
        #expect(mesh.voters.count == 3)
    }

    @Test("replaces a voter of the meta group that nobody has heard of for long") func neverMet() {
        var mesh = Mesh(members: 4)
        mesh.settle()
        mesh.members.remove(at: 2)
        mesh.settle()
        #expect(mesh.voters == (1...3).map(Mesh.node))
        mesh.now = mesh.now + mesh.state.settings.replaceAfter
        mesh.settle()
        #expect(mesh.voters == [1, 2, 4].map(Mesh.node))
    }

    @Test("sees who leaves, however many members there are or were") func manyMembers() {
        var mesh = Mesh(members: 300)
        for _ in 0..<4 { mesh.look() }
        #expect(mesh.state.members.count == 300)
        mesh.members[299].isLeaving = true
        mesh.look()
        #expect(mesh.state.member(Mesh.node(300))?.standing == .leaving)
    }

    @Test("a drain ends though a partition elsewhere cannot be repaired") func drainingBesideTrouble() throws {
        var mesh = Mesh(members: 7)
        mesh.settle()
        let broken = Array(mesh.state.placement[0].replicas.suffix(2))
        let stuck = mesh.state.placement.map(\.replicas).filter { Set(broken).isSubset(of: $0) }.joined()
        let drained = try #require(mesh.members.last { !stuck.contains($0.id) })
        for place in mesh.members.indices where broken.contains(mesh.members[place].id) {
            mesh.members[place].health = .dead(since: mesh.now)
        }
        mesh.now = mesh.now + mesh.state.settings.replaceAfter + .seconds(1)
        mesh.apply(.drain(drained.id, reason: ""))
        for _ in 0..<12 {
            mesh.look()
            mesh.reportLiving()
        }
        let progress = try #require(
            mesh.keeper.progress(of: drained.id, mesh.state, voters: mesh.voters, at: mesh.now))
        #expect(progress.isSettled && progress.replicas == 0)
        #expect(mesh.state.placement[0].replicas.contains(broken[0]), "it has no quorum")
    }

    @Test("plans nothing for groups whose leaders do not report") func silence() {
        var mesh = Mesh(members: 3)
        mesh.look()
        mesh.look()
        let duties = mesh.look()
        #expect(duties.commands.isEmpty)
        #expect(mesh.state.placement.allSatisfy { $0.replicas == [Mesh.node(1)] })
    }

    /// Standing, leads, replicas, wanted, settled.
    private func progress(_ mesh: Mesh, of node: UInt64) -> DrainProgress? {
        mesh.keeper.progress(of: Mesh.node(node), mesh.state, voters: mesh.voters, at: mesh.now)
    }

    @Test("a member that says it leaves loses everything, the meta group's vote too, and gets it back when it returns")
    func leaving() throws {
        var mesh = Mesh(members: 2)
        mesh.settle()
        #expect(mesh.voters.count == 2)
        mesh.members[1].isLeaving = true
        mesh.settle()
        #expect(mesh.state.member(Mesh.node(2))?.standing == .leaving)
        #expect(mesh.state.placement.allSatisfy { $0.replicas == [Mesh.node(1)] } && mesh.voters == [Mesh.node(1)])
        #expect(self.progress(mesh, of: 2)?.replicas == 0)
        // Gone for a while, and back.
        mesh.members[1].health = .dead(since: mesh.now)
        mesh.members[1].isLeaving = false
        mesh.settle()
        #expect(mesh.state.member(Mesh.node(2))?.standing == .leaving, "being gone is not being back")
        mesh.members[1].health = .alive(since: mesh.now)
        mesh.settle()
        #expect(mesh.state.member(Mesh.node(2))?.standing == .active)
        #expect(mesh.state.placement.allSatisfy { $0.replicas.count == 2 } && mesh.voters.count == 2)
    }

    @Test("a mesh begins with the replicas that its founder was told of, and gets others when it is told so")
    func replicas() {
        var mesh = Mesh(members: 5)
        mesh.keeper = MetaKeeper(local: Mesh.node(1), placement: Mesh.placement, replicas: 5)
        for _ in 0..<8 { mesh.settle() }
        #expect(mesh.state.settings.replicas == 5)
        #expect(mesh.state.placement.allSatisfy { $0.replicas.count == 5 })
        mesh.apply(.setReplicas(1))
        for _ in 0..<16 { mesh.settle() }
        #expect(mesh.state.placement.allSatisfy { $0.replicas.count == 1 })
    }

    @Test("a drained member keeps what nobody else can take, and the meta group's leader hands over")
    func draining() throws {
        var mesh = Mesh(members: 3)
        mesh.settle()
        mesh.apply(.drain(Mesh.node(1), reason: "new disk"))
        let duties = mesh.look()
        #expect(duties.heir == Mesh.node(2))
        let before = try #require(self.progress(mesh, of: 1))
        #expect(before.leads == 4 && !before.isSettled && before.standing == .draining(reason: "new disk"))
        mesh.report(ledBy: 2)
        mesh.look()
        let after = try #require(self.progress(mesh, of: 1))
        #expect((after.leads, after.replicas, after.wanted) == (0, 4, 4))
        #expect(after.isSettled && after.isVoterOfMeta)
        #expect(self.progress(mesh, of: 9) == nil)
        mesh.join(4)
        mesh.settle()
        #expect(mesh.voters == [2, 3, 4].map(Mesh.node), "another takes its place")
        #expect(self.progress(mesh, of: 1)?.wanted == 0)
    }

    @Test("a leader of the meta group that has heard of no group yet takes no drain for done")
    func drainingUnheard() throws {
        var mesh = Mesh(members: 3)
        mesh.settle()
        mesh.apply(.drain(Mesh.node(1), reason: ""))
        mesh.keeper = MetaKeeper(local: Mesh.node(2), placement: Mesh.placement)
        mesh.look()
        #expect(try #require(self.progress(mesh, of: 1)).isSettled == false)
        mesh.report(ledBy: 2)
        mesh.look()
        #expect(try #require(self.progress(mesh, of: 1)).isSettled)
    }

    @Test("tells leaders what is new without being asked")
    func news() throws {
        var mesh = Mesh(members: 3)
        mesh.look()
        mesh.look()
        mesh.report()
        mesh.look()
        let orders = try #require(mesh.keeper.news(mesh.state, at: mesh.now)[Mesh.node(1)])
        #expect(!orders.isEmpty && orders.allSatisfy { $0.voters.count == 3 })
        mesh.settle()
        #expect(mesh.keeper.news(mesh.state, at: mesh.now + .seconds(60)).isEmpty, "of those that report no more")
    }

    @Test("orders of a partition what the state says") func orders() throws {
        var mesh = Mesh(members: 3)
        mesh.settle()
        let report = GroupReport(
            partition: Partition(index: 2), leader: ReplicaID(node: Mesh.node(1), addedAt: 0), replicas: .empty,
            caughtUp: [], byteCount: 0)
        let order = try #require(mesh.keeper.orders(for: [report], mesh.state).first)
        #expect(order.voters == (1...3).map(Mesh.node))
        let stranger = GroupReport(
            partition: Partition(index: 400), leader: report.leader, replicas: .empty, caughtUp: [], byteCount: 0)
        #expect(mesh.keeper.orders(for: [stranger], mesh.state).isEmpty)
    }
}

@Suite("Raising the version of log entries")
struct VersionRaiseTests {
    /// A settled mesh whose last member runs the previous release.
    private static func mixed(members: UInt64) -> Mesh {
        var mesh = Mesh(members: members)
        mesh.members[Int(members) - 1].supports = MeshVersion.previous
        Self.settle(&mesh)
        return mesh
    }

    private static func settle(_ mesh: inout Mesh) {
        for _ in 0..<8 {
            mesh.look()
            mesh.report()
        }
    }

    @Test("a new mesh has the version from its first entry, and admits no older node")
    func fresh() {
        var mesh = Mesh(members: 1)
        mesh.look()
        #expect(mesh.state.entryVersion == MeshVersion.current)
        mesh.join(2)
        mesh.members[1].supports = MeshVersion.previous
        #expect(mesh.look().commands.isEmpty)
    }

    @Test("it follows the upgrade of the last member")
    func upgrade() {
        var mesh = Self.mixed(members: 3)
        #expect(mesh.state.entryVersion == MeshVersion.previous)
        mesh.members[2].supports = MeshVersion.current
        Self.settle(&mesh)
        #expect(mesh.state.entryVersion == MeshVersion.current)
    }

    @Test(
        "a stopped mesh of any version reaches the previous one with a quorum, and the current one with all members",
        arguments: 1..<MeshVersion.previous)
    func stopped(stored: UInt16) {
        var mesh = Mesh(members: 3)
        let recorded = mesh.members.map {
            AdmittedMember(id: $0.id, name: $0.name, endpoint: $0.endpoint, supports: stored)
        }
        mesh.apply(.found(partitions: Mesh.placement.partitions, recorded[2]))
        for member in recorded { mesh.apply(.admit(member)) }
        mesh.apply(.raiseVersion(stored))
        #expect(mesh.state.entryVersion == stored)
        let last = mesh.members.removeLast()
        Self.settle(&mesh)
        #expect(mesh.state.entryVersion == MeshVersion.previous)
        mesh.members.append(last)
        Self.settle(&mesh)
        #expect(mesh.state.entryVersion == MeshVersion.current)
    }

    @Test("a member without replicas blocks it only while it runs")
    func away() throws {
        var mesh = Mesh(members: 4)
        mesh.members[3].supports = MeshVersion.previous
        mesh.members[3].labels = [ReplicaRole.requestTag]
        Self.settle(&mesh)
        #expect(try #require(mesh.state.member(Mesh.node(4))).role == .withoutReplicas)
        #expect(mesh.state.entryVersion == MeshVersion.previous)
        mesh.members[3].health = .dead(since: mesh.now)
        Self.settle(&mesh)
        #expect(mesh.state.entryVersion == MeshVersion.current)
    }

    @Test("an older member that is dead blocks it until its replicas are replaced", arguments: [3, 4] as [UInt64])
    func dead(members: UInt64) {
        var mesh = Self.mixed(members: members)
        mesh.members[Int(members) - 1].health = .dead(since: mesh.now)
        Self.settle(&mesh)
        #expect(mesh.state.entryVersion == MeshVersion.previous)
        mesh.now = mesh.now + mesh.state.settings.replaceAfter
        Self.settle(&mesh)
        #expect(mesh.state.entryVersion == (members == 4 ? MeshVersion.current : MeshVersion.previous))
    }
}
