public import MeshAPI
public import MeshCore
internal import MeshMembership
public import MeshPlacement
internal import Synchronization

// What operators want of the mesh; and nodes that give away what they have: for a time, because somebody says so, or for good,
// because they leave.

extension Runtime {
    /// Around a change, in a frame and in an entry of the log.
    private static let overhead = 4 << 10
    private static let pause = Duration.milliseconds(50)

    /// Does what an operator wants of the drain of a member, and returns how far that is.
    public func drain(_ node: NodeID, _ adminRequest: DrainRequest) async throws -> DrainView {
        let adminRequest = AdminRequest.drain(node, adminRequest)
        try adminRequest.validate()
        guard case .progress(var progress) = try await self.grant(adminRequest) else { throw Self.senseless }
        var actors: Int?
        if case .draining = progress.standing {
            actors = await self.actorsLeft(onDrained: node)
            if actors != 0 { progress.isSettled = false }
        }
        return DrainView(progress, actors: actors, id: node, name: self.name(of: node))
    }

    /// Only the member itself knows. Nil if it does not say; one that is down runs none.
    private func actorsLeft(onDrained node: NodeID) async -> Int? {
        guard node != self.directory.localID else { return self.partitions.hosted.drain() }
        guard self.directory.placeable.contains(node) else { return 0 }
        let body = await self.ask(node, .drain, deadline: MonotonicClock.now + self.configuration.listingTimeout)
        return body.flatMap { try? DrainAnswer(decoding: $0).actors }
    }

    /// Changes what holds for the mesh as a whole, and returns what holds then.
    public func settings(_ adminRequest: SettingsRequest) async throws -> SettingsView {
        let adminRequest = AdminRequest.settings(adminRequest)
        try adminRequest.validate()
        guard case .settings(let settings) = try await self.grant(adminRequest) else { throw Self.senseless }
        return SettingsView(settings)
    }

    /// All or none, as one entry of the log. Whoever hears that it is done can use them through every member that answers.
    public func apply(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        try await self.apply(definitions, expecting: nil)
    }

    /// - Parameter digest: see `MetaCommand.define`.
    public func apply(_ definitions: [ActorDefinition], expecting digest: UInt64?) async throws -> [DefinitionView] {
        let versions = try await self.change(
            .define(definitions, origin: self.directory.localID, expects: digest), definitions.count)
        let applied = zip(definitions, versions).map { definition, defined in
            AppliedDefinition(
                name: definition.name, version: defined.version, origin: defined.origin, definition: definition)
        }
        await self.definitionTable.take(
            applied, telling: zip(applied, versions).filter { $1.change != .unchanged }.map(\.0))
        self.endPauses(of: zip(applied, versions).filter { $1.change == .unchanged }.map(\.0))
        return zip(applied, versions).map { self.view(of: $0, change: $1.change.rawValue) }
    }

    /// What `apply` would return, judged by this node's copy of the definitions. Changes nothing.
    public func preview(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        let origin = self.directory.localID
        try self.check(.define(definitions, origin: origin))
        try await self.awaitMesh()
        var table = self.definitionTable.snapshot
        return try table.apply(definitions, origin: origin).map {
            self.view(of: $0.applied, change: $0.change.rawValue)
        }
    }

    /// - Parameter name: the key in the table, such as `wordcount` or `agent/support`.
    public func delete(definition name: String) async throws {
        do {
            let deleted = try await self.change(.delete(definition: name, origin: self.directory.localID), 1)[0]
            let trace = AppliedDefinition(name: name, version: deleted.version, origin: deleted.origin, definition: nil)
            await self.definitionTable.take([trace], telling: [trace])
        } catch let error as MeshError where error.code == .notFound && error.accepted == .unknown {
            // An earlier try has deleted it, and its leader tells the others.
        }
    }

    private func change(_ command: MetaCommand, _ count: Int) async throws -> [DefinedVersion] {
        try self.check(command)
        guard case .defined(let versions) = try await self.grant(.change(command)), versions.count == count else {
            throw Self.senseless
        }
        return versions
    }

    private func check(_ command: MetaCommand) throws {
        let adminRequest = AdminRequest.change(command)
        try adminRequest.validate()
        let size = QueryFrame.adminRequest(adminRequest).encoded().count
        guard size <= ConsensusFrame.payloadBytesMax - Self.overhead else {
            throw MeshError(
                .tooLarge, "these definitions total \(size >> 10) KiB, which exceeds the size limit of a log entry",
                hint: "apply them in parts")
        }
    }

    private static let senseless = MeshError(
        .internalError, "the leader of the meta group sent an unexpected response",
        hint: "all nodes need the same version: 'meshnode members' shows their versions")

    /// Says what an operator wants to the leader of the meta group, wherever it is.
    private func grant(_ adminRequest: AdminRequest) async throws -> MetaAnswer {
        let partitions = self.partitions
        let deadline = MonotonicClock.now + self.configuration.adminRequestTimeout
        var named: NodeID?
        var isInDoubt = false
        while MonotonicClock.now < deadline {
            let target = named ?? partitions.meta.leader ?? self.anybodyElse ?? self.directory.localID
            switch await self.ask(target, partitions.meta, adminRequest) {
            case .refused(let error)?: throw isInDoubt ? Self.doubted(error) : error
            case .unknown?:
                named = nil
                isInDoubt = true
            case .elsewhere(let leader)?: named = leader
            case let answer?: return answer
            case nil:
                named = self.anybodyElse
                isInDoubt = true
            }
            try await Task.sleep(for: Self.pause)
        }
        if let (text, fix) = partitions.meta.obstacle.map(partitions.meta.told) {
            throw MeshError(.unavailable, text, hint: fix, retryAfter: .seconds(1))
        }
        let error = MeshError(
            .unavailable, "no leader of the meta group answered within \(self.configuration.adminRequestTimeout)",
            hint: "the meta group needs a quorum: 'meshnode members' shows which nodes are down",
            retryAfter: .seconds(1))
        throw isInDoubt ? Self.doubted(error) : error
    }

    /// Somebody was asked before who did not say what became of it.
    private static func doubted(_ error: MeshError) -> MeshError {
        var error = error
        error.message += "; an earlier attempt got no answer and may have taken effect"
        error.accepted = .unknown
        return error
    }

    private var anybodyElse: NodeID? {
        self.possibleHolders.filter { $0 != self.directory.localID }.randomElement()
    }

    private func ask(_ target: NodeID, _ meta: MetaService, _ adminRequest: AdminRequest) async -> MetaAnswer? {
        let deadline = MonotonicClock.now + self.configuration.listingTimeout
        guard target == self.directory.localID else {
            let body = await self.ask(target, .adminRequest(adminRequest), deadline: deadline)
            return body.flatMap { try? MetaAnswer(decoding: $0) }
        }
        let answer = await self.requests.perform(to: nil, deadline: deadline) { number in
            meta.grant(adminRequest) { self.requests.answered(number, by: nil, .listing($0.encoded())) }
        }
        guard case .listing(let body) = answer else { return nil }
        return try? MetaAnswer(decoding: body)
    }

    /// Waits until the others have all that is here, so that no group misses this node when it is gone. Returns at once if
    /// it is alone and all is here: then there is nobody to take it. The members must know that this node is leaving.
    public func giveAway(within waitLimit: Duration) async throws {
        let partitions = self.partitions
        let deadline = MonotonicClock.now + waitLimit
        // After a success the node stays draining, because it stops next.
        var isDone = false
        partitions.hosted.setLeaving(true)
        defer { if !isDone { partitions.hosted.setLeaving(false) } }
        while self.anybodyElse != nil || partitions.status.contains(where: { $0.leader == nil })
            || !partitions.meta.damages.isEmpty
        {
            let left = await self.replicasLeft()
            guard left > 0 else { break }
            guard MonotonicClock.now < deadline else {
                throw MeshError(
                    .deadlineExceeded,
                    "after \(waitLimit), \(left) groups still have a replica here, so the node stays in the mesh",
                    hint:
                        "check 'meshnode partitions' and 'meshnode members'; increase --timeout, or leave "
                        + "immediately with --force, which may cost the others their quorum"
                )
            }
            try await Task.sleep(for: Self.pause)
        }
        isDone = true
    }

    /// A damaged replica does not hear that it was removed: only the leader of the meta group can tell.
    private func replicasLeft() async -> Int {
        let held = self.partitions.held
        let damaged = self.partitions.meta.damages.count
        guard held == 0, damaged > 0 else { return held + damaged }
        guard case .progress(let progress)? = try? await self.grant(.drain(self.directory.localID, .look)) else {
            return damaged
        }
        return progress.replicas + (progress.isVoterOfMeta ? 1 : 0)
    }
}

extension PartitionNode {
    /// Groups that have a replica here, the meta group included.
    var held: Int {
        self.surroundings.lanes.reduce(self.metaDriver.inspect { $0.groups.count }) { sum, lane in
            sum + lane.driver.inspect { $0.groups.count }
        }
    }
}
