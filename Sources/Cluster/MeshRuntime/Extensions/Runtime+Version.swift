internal import MeshAPI
public import MeshCore
internal import MeshPlacement
internal import Synchronization

// The version gate: nothing that a member cannot read is written or sent until the meta group has raised the version of
// log entries.
extension Runtime {
    /// How long a new mesh or a new member may take to learn the version.
    private static let versionTimeout = Duration.seconds(5)
    private static let versionInterval = Duration.milliseconds(500)
    private static let versionRetry = Duration.milliseconds(20)

    public func awaitMesh() async throws(MeshError) {
        if self.knowsMesh { return }
        let deadline = MonotonicClock.now + Self.versionTimeout
        repeat {
            await self.learnVersion()
            if self.knowsMesh { return }
            try? await Task.sleep(for: Self.versionRetry)
        } while MonotonicClock.now < deadline && !Task.isCancelled
        let obstacle = self.partitions.meta.obstacle.map(self.partitions.meta.told)
        throw MeshError(
            .unavailable, obstacle?.text ?? "this node has not heard from the leader of its mesh yet",
            hint: obstacle?.fix ?? "that needs a quorum; 'meshnode members' shows which nodes are down",
            retryAfter: .seconds(1))
    }

    /// Streams to nodes that cannot read the mesh's log entries are refused.
    public var protocols: ClosedRange<UInt8> {
        self.supports(.currentFormats) ? ProtocolVersion.current...ProtocolVersion.current : ProtocolVersion.spoken
    }

    /// Runs until the mesh has this program's version.
    func followVersion() async {
        while self.gate.version < MeshVersion.current, !Task.isCancelled {
            await self.learnVersion()
            try? await Task.sleep(for: Self.versionInterval)
        }
    }

    /// The version that this node knows without asking, after a look at its replica of the meta group.
    func localVersion() -> UInt16 {
        if let state = self.partitions.meta.metaState { self.gate.learn(state.entryVersion) }
        return self.gate.version
    }

    func learnVersion(from peer: NodeID, within timeout: Duration) async {
        guard self.gate.version < MeshVersion.current,
            let body = await self.ask(peer, .version, deadline: MonotonicClock.now + timeout),
            let answer = try? VersionAnswer(decoding: body)
        else { return }
        self.gate.learn(answer.version)
    }

    /// Asks another member too, since not every node has a replica of the meta group.
    private func learnVersion() async {
        let meta = self.partitions.meta
        let peers = meta.state.withLock { $0.members }.filter { $0.isAlive && $0.id != meta.local }
        guard self.localVersion() < MeshVersion.current,
            let peer = peers.first(where: { $0.id == meta.leader }) ?? peers.randomElement()
        else { return }
        await self.learnVersion(from: peer.id, within: Self.versionInterval)
    }
}
