public import MeshCore
internal import MeshPlacement
internal import Synchronization

// The version gate: nothing that an older member cannot read is written or sent until the meta group has raised the
// version of log entries.
extension Runtime {
    /// How long a new mesh or a new member may take to learn the version.
    private static let versionTimeout = Duration.seconds(5)
    private static let versionInterval = Duration.milliseconds(500)
    private static let versionRetry = Duration.milliseconds(20)

    public func requireExtensions() async throws(MeshError) {
        if self.gate.isOpen { return }
        let deadline = MonotonicClock.now + Self.versionTimeout
        repeat {
            let outdated = await self.learnVersion()
            if self.gate.isOpen { return }
            guard outdated.isEmpty else {
                throw MeshError(
                    .unavailable,
                    "this needs a newer meshnode on every member; not upgraded yet: \(outdated.joined(separator: ", "))",
                    hint: "upgrade and restart them one at a time; a member that is gone for good stops counting once "
                        + "other nodes have replaced its replicas", retryAfter: .seconds(5))
            }
            try? await Task.sleep(for: Self.versionRetry)
        } while MonotonicClock.now < deadline && !Task.isCancelled
        let obstacle = self.partitions.meta.obstacle.map(self.partitions.meta.told)
        throw MeshError(
            .unavailable, obstacle?.text ?? "the mesh has not confirmed yet that every member is upgraded",
            hint: obstacle?.fix ?? "that needs a quorum; 'meshnode members' shows which nodes are down",
            retryAfter: .seconds(1))
    }

    /// Streams to nodes that cannot read the mesh's log entries are refused.
    public var protocols: ClosedRange<UInt8> {
        let version = self.gate.version
        let spoken = ProtocolVersion.spoken
        let oldest = spoken.first { MeshVersion.supported(by: $0...$0) >= version } ?? spoken.upperBound
        return oldest...spoken.upperBound
    }

    /// Runs until the mesh has this program's version.
    func followVersion() async {
        while self.gate.version < MeshVersion.entries, !Task.isCancelled {
            _ = await self.learnVersion()
            try? await Task.sleep(for: Self.versionInterval)
        }
    }

    /// What this node knows without asking.
    var knownVersion: VersionAnswer {
        let state = self.partitions.meta.metaState
        if let state { self.gate.learn(state.entryVersion) }
        if self.gate.isOpen { return VersionAnswer(version: self.gate.version, outdated: []) }
        let present = self.partitions.meta.state.withLock { $0.members }.filter { !$0.isDead }
        // For a member that is present, gossip is ahead of the log.
        let absent = (state?.members ?? []).filter { admitted in
            !admitted.isEvicted && admitted.supports < MeshVersion.extensions
                && !present.contains { $0.id == admitted.id }
        }
        return VersionAnswer(
            version: state?.entryVersion ?? 1,
            outdated: present.filter { $0.supports < MeshVersion.extensions }.map(\.name) + absent.map(\.name))
    }

    /// Asks another member too, since not every node has a replica of the meta group. Returns the members to upgrade.
    private func learnVersion() async -> [String] {
        let known = self.knownVersion
        let meta = self.partitions.meta
        let peers = meta.state.withLock { $0.members }.filter {
            $0.isAlive && $0.id != meta.local && $0.supports >= MeshVersion.extensions
        }
        guard self.gate.version < MeshVersion.entries,
            let peer = peers.first(where: { $0.id == meta.leader }) ?? peers.randomElement(),
            let body = await self.ask(peer.id, .version, deadline: MonotonicClock.now + Self.versionInterval),
            let answer = try? VersionAnswer(decoding: body)
        else { return known.outdated.sorted() }
        self.gate.learn(answer.version)
        return Set(known.outdated + answer.outdated).sorted()
    }
}
