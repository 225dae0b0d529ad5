internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing
internal import MeshTransport

/// What the APIs of this node can ask: the network for members, the runtime for actors.
struct NodeService: NodeControl {
    /// What does not change while the daemon runs.
    struct Facts: Sendable {
        var cluster: ClusterID
        var id: NodeID
        var name: String
        var boot: Boot
        /// The data directory.
        var directory: String
        var started: Instant
        /// Where a reload looks for a new join token.
        var tokenPlace: String
    }

    let facts: Facts
    let network: MeshNetwork
    let runtime: Runtime
    let serving: ServingService
    let meshDefinitions: MeshDefinitions
    let state: NodeState
    let room: RoomGuard
    let disk: DiskWatch
    let jumps: ClockJumps
    let gauges: NodeGauges
    let journal: EventJournal
    let audit: AuditLog
    let troubles: TroubleSurvey
    /// Whether warnings may quote what a failing worker or model has written.
    var quotesPrograms = true

    /// Without asking anybody: what a supervisor asks every few seconds.
    func phase() -> NodePhase { self.state.phase }

    // MARK: members

    func status() async -> StatusView {
        let now = Instant.now()
        let members = await self.members()
        let phase = self.state.phase
        let load = self.runtime.load
        async let dispensable = self.runtime.dispensableMembers()
        let troubles = await self.troubles.warnings(among: members)
        let roster = self.roster(of: members, told: troubles.servers)
        var counts = MeshView.Counts()
        for member in roster.members { counts.add(member.state) }
        let isDegraded = self.isDegraded(roster, troubles)
        let views = self.views(of: roster.members, dispensable: await dispensable, at: now)
        let failing = await self.serving.troubles()
        let isolation = self.isolationWarnings(roster).map(\.description)
        var status = StatusView(
            mesh: MeshView(
                id: self.facts.cluster.description, name: "mesh-" + self.facts.cluster.description.prefix(8),
                health: phase == .joining ? "joining" : isDegraded ? "degraded" : "healthy", members: counts),
            node: NodeView(
                id: self.facts.id.description, name: self.facts.name, state: phase.rawValue,
                version: Daemon.version, address: self.network.address.description, http: self.state.http,
                boot_epoch: self.facts.boot.epoch, uptime_s: (now - self.facts.started).inSeconds,
                local_health: Int(await self.network.localHealth()), actors: load.actors, mailbox_depth: load.depth,
                refused: self.network.refused,
                warnings: isolation
                    + self.warnings(
                        of: members,
                        with: troubles.members + self.warnings(about: failing) + troubles.runs
                            + self.warnings(about: troubles.actors))
                    + (self.absenceWarnings(roster) + self.partitionWarnings(roster, troubles)).map(\.description)),
            members: views)
        if self.runtime.isUpgrading { status.node.warnings.append(roster.upgradeWarning.description) }
        if self.runtime.isPaused { status.mesh.paused = true }
        if self.runtime.isWithoutQuorum { status.mesh.quorum = false }
        if !failing.isEmpty { status.mesh.failing = Set(failing.map(\.key)).sorted() }
        return status
    }

    /// This node first, then by name and id.
    private func views(of members: [Member], dispensable: Set<NodeID>? = nil, at now: Instant) -> [MemberView] {
        members.map { self.view(of: $0, dispensable: dispensable, at: now) }.sorted {
            ($0.id != self.facts.id.description ? 1 : 0, $0.name, $0.id)
                < ($1.id != self.facts.id.description ? 1 : 0, $1.name, $1.id)
        }
    }

    private func view(of member: Member, dispensable: Set<NodeID>? = nil, at now: Instant) -> MemberView {
        let id = member.description.id
        var view = MemberView(member, at: now)
        view.replicas = self.runtime.role(of: id)?.name ?? "pending"
        if member.state == .alive {
            view.can_be_lost = dispensable.map { $0.contains(id) || !self.mayHoldReplicas(member) }
        }
        return view
    }

    func capabilities(of node: String?) async throws -> [CapabilitiesView] {
        if let node { return [CapabilitiesView(MemberView(try await self.member(node), at: .now()))] }
        return self.views(of: await self.network.members(), at: .now()).map(CapabilitiesView.init)
    }

    func measure() async { await self.gauges.measure(self) }

    func doctor() async -> DoctorView { await Doctor.examine(self) }

    func why(_ node: String) async throws -> WhyView {
        let now = Instant.now()
        let met = await self.network.members()
        let roster = self.roster(of: met, told: await self.troubles.warnings(among: met).servers)
        let member = try self.member(node, among: roster.members)
        let name = { (id: NodeID) in self.network.name(of: id) ?? id.description }
        return WhyView(
            member: self.view(of: member, at: now),
            changes: await self.network.why(member.description.id).map {
                WhyView.Change($0, at: now, name: name)
            })
    }

    /// By id, by name if only one has it, or by a prefix of the id of at least four digits that only one has.
    func member(_ text: String) async throws -> Member {
        let met = await self.network.members()
        if let member = try? self.member(text, among: met) { return member }
        let roster = self.roster(of: met, told: await self.troubles.warnings(among: met).servers)
        return try self.member(text, among: roster.members)
    }

    private func member(_ text: String, among members: [Member]) throws -> Member {
        if let member = members.first(where: { $0.description.id.description == text }) { return member }
        let named = members.filter { $0.description.name == text }
        // A node whose disk was wiped comes back under its name with another id; the old one is not meant.
        let candidates = named.count > 1 ? named.filter { $0.state == .alive || $0.state == .suspect } : named
        let matches =
            candidates.isEmpty && text.utf8.count >= 4
            ? members.filter { $0.description.id.description.hasPrefix(text) } : candidates
        guard let member = matches.first else {
            throw MeshError(.notFound, "no member is called '\(text)'", hint: "'meshnode members' lists them")
        }
        guard matches.count == 1 else {
            throw MeshError(
                .invalidArgument, "\(matches.count) members match '\(text)'", hint: "use the full id")
        }
        return member
    }

    private func warnings(of members: [Member], with troubles: [Warning]) -> [String] {
        let others =
            self.pauseWarnings.map(\.description) + self.state.warnings + self.seedWarnings
            + (self.troubles.ownWarnings + troubles).map(\.description)
            + (self.linkReport(of: members).warnings + self.refusalWarnings(of: members)).map(\.description)
            + Self.nameWarnings(of: members) + self.machineWarnings(of: members).map(\.description)
        let clocks = ClockReport.warnings(among: members, local: self.facts.id).map(\.description)
        return others + self.definitionWarnings.map(\.description) + clocks
    }

    /// A node without partitions also advises `meshnode init`, which would create a second mesh beside a restored one.
    private var seedWarnings: [String] {
        var fix = "remove it from --join, or check which mesh it belongs to"
        if !self.runtime.isBootstrapped {
            fix +=
                ". If that seed was restored from a backup, do not run 'meshnode init': empty this node's data "
                + "directory, and give it the token that 'meshnode token' prints on the seed"
        }
        return self.state.seedRefusals.map { "\($0); \(fix)" }
    }

    var definitionWarnings: [Warning] {
        self.troubles.definitionFaults.warnings(in: self.runtime, isDetailed: self.quotesPrograms)
    }

    func warnings(about troubles: [ServingTrouble]) -> [Warning] {
        troubles.prefix(10).map {
            Warning(self.quotesPrograms ? $0.text : "\($0.key) is failing", fix: $0.fix, isGrave: $0.isGrave)
        }
    }

    func warnings(about actors: [StuckActors]) -> [Warning] {
        actors.map { group in
            var group = group
            let absence = self.actorWorkers.absence(ofWorkersFor: group.definition)
            group.sentence = absence ?? group.sentence
            return group.warning(isDetailed: self.quotesPrograms, lacksWorkers: absence != nil)
        }
    }

    func linkReport(of members: [Member]) -> LinkReport {
        let workstations = members.map(\.description).filter { member in
            self.runtime.role(of: member.id).map { $0 == .withoutReplicas } ?? member.declinesReplicas
        }
        return LinkReport(
            members: members.filter { $0.state == .alive || $0.state == .suspect },
            workstations: Set(workstations.map(\.id)), local: self.facts.id,
            own: (self.network.brokenLinks, self.network.addressFault))
    }

    /// Names are for people, and two of one name are taken for one.
    private static func nameWarnings(of members: [Member]) -> [String] {
        let live = members.filter { $0.state == .alive || $0.state == .suspect }.map(\.description)
        return Dictionary(grouping: live, by: \.name).filter { $0.value.count > 1 }.sorted { $0.key < $1.key }.map {
            let places = $0.value.map { "\($0.id.short) at \($0.endpoint)" }.sorted().joined(separator: ", ")
            return "\($0.value.count) members are named \($0.key) (\(places)); give each a unique name with --name"
        }
    }

    // MARK: messages and definitions

    private var actorWorkers: ActorWorkers { ActorWorkers(mesh: self.runtime, hub: self.troubles.engine.workers) }

    func actors(_ query: ActorQuery) async throws -> ActorsView {
        await self.actorWorkers.adding(to: try await self.runtime.actors(query))
    }

    func send(_ message: OutgoingMessage) async throws -> MessageReceipt {
        try self.requireReady()
        try self.runtime.refuseSystemActor(at: message.path)
        return try await self.runtime.send(message)
    }

    func call(_ message: OutgoingMessage) async throws -> MessageReply {
        try self.requireReady()
        try self.runtime.refuseSystemActor(at: message.path)
        return try await self.runtime.call(message)
    }

    /// A node that does not yet know the others would take messages that belong to them.
    func requireReady() throws {
        switch self.state.phase {
        case .ready:
            if let refusal = self.disk.refusal { throw refusal }
            if self.state.isWithdrawn, let shutOut = self.shutOut { throw shutOut }
        case .joining:
            throw MeshError(
                .unavailable, "this node has not joined its mesh yet", hint: "try again, or ask another member",
                retryAfter: .seconds(1))
        case .leaving:
            throw MeshError(.unavailable, "this node is leaving", hint: "ask another member", retryAfter: .seconds(1))
        }
    }

    func found(isForced: Bool) async throws {
        try self.requireReady()
        // It matters who can be asked now, and not a second ago.
        let members = await self.network.members()
        self.runtime.membersChanged(members.map { MeshMember($0, at: .now()) })
        let unmet = self.state.unmet(besides: members.map(\.description.id)).filter { !$0.declinesReplicas }
        try await self.runtime.found(isForced: isForced, unmet: unmet.map(\.name))
    }

    func partitions() async -> PartitionsView {
        await self.learnNamesOfServers()
        return await self.runtime.partitionsView()
    }

    func verifyPartitions() async -> VerificationView {
        await self.learnNamesOfServers()
        return await self.runtime.verifyPartitions()
    }

    func explain(_ path: ActorPath) async -> ExplainView { await self.runtime.explain(path) }

    func deadLetters(_ page: DeadLetterPage) async throws -> DeadLettersView {
        try await self.runtime.deadLetters(page)
    }
    func deadLetter(_ id: DeadLetterID) async throws -> (letter: DeadLetterView, body: [UInt8]) {
        try await self.runtime.deadLetter(id)
    }
    func act(_ action: DeadLetterAction, on selection: DeadLetterSelection) async throws -> DeadLetterResultView {
        try self.requireReady()
        return try await self.runtime.act(action, on: selection)
    }

    func definitions() async -> [DefinitionView] {
        self.runtime.definitions(kind: nil).filter {
            ![APIKeys.kind, MeshMark.kind, StoredSecret.kind].contains($0.kind)
        }
    }

    func apply(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        try self.requireReady()
        return try await self.meshDefinitions.apply(definitions)
    }

    func preview(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        try self.requireReady()
        return try await self.meshDefinitions.preview(definitions)
    }

    func delete(definition name: String) async throws {
        try self.requireReady()
        try await self.meshDefinitions.delete(name)
    }

    // MARK: events and the end

    func raise(event name: String, payload: [UInt8]) async throws {
        try self.requireReady()
        try self.network.raise(event: name, payload: payload)
    }

    func logs(of node: String?, _ query: LogQuery) async throws -> LogsView {
        guard let node else { return try await self.runtime.logs(of: self.facts.id, query) }
        let member = try await self.member(node)
        guard member.state != .dead, member.state != .left else {
            throw MeshError(
                .unavailable, "\(member.description.name) is \(member.state), so its log cannot be fetched",
                hint:
                    "read the daemon's standard error on that machine ('journalctl -u meshnode' for a service)")
        }
        return try await self.runtime.logs(of: member.description.id, query)
    }
}

extension MeshView.Counts {
    fileprivate mutating func add(_ state: MemberState) {
        switch state {
        case .alive: self.alive += 1
        case .suspect: self.suspect += 1
        case .dead: self.dead += 1
        case .left: self.left += 1
        }
    }
}
