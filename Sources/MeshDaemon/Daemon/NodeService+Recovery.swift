internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshTransport

extension NodeService: RecoveryControl {
    func evict(_ node: String) async throws -> RecoveryView {
        try self.requireReady()
        return try await self.audit.recording([AuditEntry(.memberEvicted, String(node.prefix(256)))]) {
            try await self.runtime.evict(node, known: await self.knownNames())
        }
    }

    func recover(acceptingLoss: Bool) async throws -> RecoveryView {
        try self.requireReady()
        let entry = AuditEntry(.meshRecovered, self.facts.name, details: ["accept_loss": .bool(acceptingLoss)])
        return try await self.audit.recording([entry]) {
            try await self.runtime.recover(acceptingLoss: acceptingLoss, known: await self.knownNames())
        }
    }

    func backup() async throws -> any BackupSource {
        try self.requireReady()
        return try await self.runtime.backup(of: self.facts.cluster)
    }

    func recordBackup(of mesh: String, takenAt: UInt64) async throws {
        try self.requireReady()
        guard mesh == self.facts.cluster.description else {
            throw MeshError(
                .invalidArgument, "the backup is of another mesh than \(self.facts.cluster)",
                hint: "ask a node of its own mesh")
        }
        // Members agree on the time within seconds.
        guard takenAt <= wallClock() + 60_000 else {
            throw MeshError(.invalidArgument, "the backup's time lies in the future", hint: "check the nodes' clocks")
        }
        try await self.runtime.awaitMesh()
        guard takenAt > self.runtime.time(of: .backup) ?? 0 else { return }
        _ = try await self.runtime.apply([MeshMark.backup.definition(at: takenAt)])
    }

    func resume(force: Bool) async throws -> Bool {
        try self.requireReady()
        guard self.runtime.isPaused else { return false }
        let faults = force ? [] : await SecretUses.faults(in: self.runtime).filter(\.isUnreadable)
        guard faults.isEmpty else {
            let each = faults.map { "\($0.secret), for \($0.users): \($0.error.hint)" }
            throw MeshError(
                .conflict,
                "the mesh stays paused, since definitions need secrets that are unreadable: "
                    + each.joined(separator: "; "),
                hint: "'meshnode resume --force' goes on without them, and the runs that need one then fail")
        }
        do {
            try await self.audit.recording([AuditEntry(.meshResumed, self.facts.name, details: ["force": .bool(force)])]
            ) {
                try await self.runtime.delete(definition: MeshMark.paused.rawValue)
            }
        } catch let error as MeshError where error.code == .notFound { return false }
        return true
    }

    var pauseWarnings: [Warning] {
        guard let time = self.runtime.time(of: .paused) else { return [] }
        return [
            Warning(
                "the mesh is paused, as restored from the backup of \(wallTime(time)), so no timer fires and no run executes",
                fix: "run 'meshnode resume' when it may continue")
        ]
    }

    private func knownNames() async -> [NodeID: String] {
        let met = await self.network.members().map(\.description)
        let all = met + self.state.unmet(besides: met.map(\.id))
        return Dictionary(all.map { ($0.id, $0.name) }) { first, _ in first }
    }
}

// What a node says when other nodes refuse it.
extension NodeService {
    /// The node knows only what single peers have said, and its directory may hold the only copy of the data.
    static let rejoin =
        "keep its data directory, and run 'meshnode status' on the other members; if they work without it, start it on "
        + "a new directory with --join and a token"

    func checkReadiness(replicated: Bool) async throws {
        if let shutOut = self.shutOut { throw shutOut }
        if replicated { try await self.runtime.requireReplicated() }
    }

    /// The members that gossip knows, without the evicted ones.
    func members() async -> [Member] {
        await self.network.members().filter { !self.runtime.evictions.contains($0.description.id) }
    }

    /// The absence of any other member is no fault.
    func mayHoldReplicas(_ member: Member) -> Bool { self.runtime.role(of: member.description.id) != .withoutReplicas }

    /// Why this node is outside its mesh; nil if it is not. It names no member, because `/readyz` needs no token.
    var shutOut: MeshError? {
        func refusal(_ reason: String, _ hint: String) -> MeshError {
            MeshError(.unavailable, "the other members have shut this node out: \(reason)", hint: hint)
        }
        if let refusal = self.disk.refusal { return refusal }
        if self.state.isWithdrawn {
            return MeshError(
                .unavailable,
                "a member has shut this node out: it was evicted, or an outdated copy of its data directory was started",
                hint: Self.rejoin)
        }
        // A member without replicas may have slept through a rotation of the keys, which is no fault of this node.
        let refusedBy = self.network.refusals(knowing: self.state).filter {
            !self.runtime.evictions.contains($0.key) && self.runtime.role(of: $0.key) != .withoutReplicas
        }
        guard !refusedBy.isEmpty, self.network.placeable.count <= 1 else { return nil }
        if refusedBy.values.contains(where: { $0 != .unknownKey }) {
            return refusal(
                "they are connected to another process with its identity",
                "wait if that process has just died; if this node runs on a copy, \(Self.rejoin)")
        }
        return self.areForeign(refusedBy.keys.sorted())
            ? nil : refusal("they know none of its keys", "'meshnode status' shows the fix")
    }

    func refusalWarnings(of members: [Member]) -> [Warning] {
        let met = members.map(\.description)
        let unmet = self.state.unmet(besides: met.map(\.id)).filter { !self.runtime.evictions.contains($0.id) }
        let live = members.filter { $0.state == .alive || $0.state == .suspect }.map(\.description)
        let refusedBy = self.network.refusedBy
        // A node that has rejoined properly answers at its predecessor's address.
        let strangers = (met + unmet).filter { member in
            refusedBy[member.id] == .unknownKey && self.runtime.role(of: member.id) != .withoutReplicas
                && !live.contains { $0.id != member.id && $0.endpoint == member.endpoint }
        }
        if !strangers.isEmpty {
            let names = Set(strangers.map { "\($0.name) at \($0.endpoint)" }).sorted().joined(separator: ", ")
            return [
                self.areForeign(strangers.map(\.id))
                    ? Warning(
                        "the node in the place of \(names) is in a second mesh, probably since it was started with an "
                            + "empty data directory and without --join, or was restored from a backup", fix: Self.rejoin
                    )
                    : Warning(
                        "\(names): none of this node's keys is known there, because they were rotated out while this "
                            + "node was offline, or because that mesh was restored from a backup",
                        fix: "run 'meshnode token' there, put the token into \(self.facts.tokenPlace) and send SIGHUP",
                        isGrave: true)
            ]
        }
        if let shutOut = self.shutOut { return [Warning(shutOut.message, fix: shutOut.hint, isGrave: true)] }
        // Only members send datagrams; a node that tries to join with the wrong token does not.
        guard met.count == 1, unmet.isEmpty, self.network.refused["datagram.unknownKey"] != nil else { return [] }
        return [
            Warning(
                "members of another mesh are calling this address; if this node belongs with them, it has created a "
                    + "second mesh by mistake, or was restored from their backup", fix: Self.rejoin)
        ]
    }

    /// Whether the nodes that know none of this node's keys are in another mesh. A key rotation shuts a node out at
    /// all members, and happens while it is away.
    private func areForeign(_ nodes: [NodeID]) -> Bool {
        self.network.placeable.count > nodes.count || (nodes.count == 1 && self.network.name(of: nodes[0]) != nil)
    }
}
