public import MeshAPI
public import MeshCore
internal import MeshRaft

// Backups of a serving mesh. All nodes stop applying entries, each leader opens a snapshot, and all resume. Whatever a
// client or another partition has seen was applied first, so the snapshots together are a state that the mesh was in.
extension Runtime {
    private static let cutTimeout = Duration.seconds(60)

    public func backup(of cluster: ClusterID) async throws -> any BackupSource {
        let deadline = MonotonicClock.now + Self.cutTimeout
        while true {
            // Nothing is paused for a cut that cannot succeed.
            let survey = try await self.survey()
            let stopped = self.partitions.allGroups.count { !survey.hasQuorum($0) }
            guard stopped == 0 else {
                throw MeshError(
                    .unavailable, "no backup was taken: \(counted(stopped, "group has", "groups have")) no quorum",
                    hint: "start the members that are down; if they are gone for good, run 'meshnode recover'")
            }
            do {
                _ = try self.leaders(in: survey)
                return try await self.cut(cluster, on: survey.nodes.keys.sorted())
            } catch let error as MeshError where error.code == .unavailable && MonotonicClock.now < deadline {
                // Such as an election, which could not finish during the pause.
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func cut(_ cluster: ClusterID, on nodes: [NodeID]) async throws -> BackupReader {
        let id = UInt64.random(in: 1 ... .max)
        do {
            try await self.ask(all: nodes, .pause(backup: id))
            let survey = try await self.survey(of: nodes, with: .open(backup: id))
            await self.tell(nodes, .resume(backup: id))
            let leaders = try self.leaders(in: survey)
            let header = BackupHeader(
                cluster: cluster, takenAt: self.partitions.configuration.clock().wall,

                members: survey.holders.union(nodes).union(survey.members.map(\.id)).union(survey.evicted).sorted(),
                snapshots: leaders.map { SnapshotName(group: $0.group, position: $0.last) },
                incarnations: leaders.map(\.incarnation))
            return BackupReader(id, header, from: leaders.map(\.id.node), nodes: nodes, runtime: self)
        } catch {
            await self.tell(nodes, .resume(backup: id))
            await self.tell(nodes, .close(backup: id))
            throw error
        }
    }

    /// Each group's leader, if it is certain that no other node leads: by its lease, or because all voters have reported.
    private func leaders(in survey: Survey) throws(MeshError) -> [ReplicaReport] {
        let groups = self.partitions.allGroups
        let leaders = groups.compactMap { survey.leader(of: $0) }.filter { leader in
            leader.hasLease
                || survey.survivors(of: leader.group).flatMap(\.replicas.voters).allSatisfy {
                    survey.nodes[$0.node] != nil
                }
        }
        guard leaders.count == groups.count else {
            throw MeshError(
                .unavailable,
                "no backup was taken: \(counted(groups.count - leaders.count, "group has", "groups have")) no stable leader",
                hint: "check 'meshnode partitions --lacking', and try again")
        }
        return leaders
    }

    /// Best effort: a node resumes, and closes idle snapshots, by itself.
    fileprivate func tell(_ nodes: [NodeID], _ request: ReplicaRequest) async {
        await withDiscardingTaskGroup { group in
            for node in nodes { group.addTask { _ = try? await self.ask(node, request) } }
        }
    }
}

/// Fetches the snapshots of a cut, one chunk at a time, in the format of a backup file.
private actor BackupReader: BackupSource {
    /// Storage closes a snapshot that was not read for 30 s.
    private static let keepInterval = Duration.seconds(5)

    private let id: UInt64
    private let header: BackupHeader
    /// The node that holds each snapshot of the header.
    private let holders: [NodeID]
    private let nodes: [NodeID]
    private let runtime: Runtime
    /// The snapshot that is being read; nil before the header is out.
    private var place: Int?
    private var offset: UInt64 = 0
    private var keptAt = MonotonicClock.now

    init(_ id: UInt64, _ header: BackupHeader, from holders: [NodeID], nodes: [NodeID], runtime: Runtime) {
        self.id = id
        self.header = header
        self.holders = holders
        self.nodes = nodes
        self.runtime = runtime
    }

    nonisolated var mesh: String { self.header.cluster.description }
    nonisolated var takenAt: UInt64 { self.header.takenAt }

    func next() async throws -> [UInt8]? {
        guard let place = self.place else {
            self.place = 0
            return self.header.encoded(as: self.runtime.supports(.currentFormats) ? .current : .previous)
        }
        guard place < self.holders.count else { return nil }
        try await self.keepOpen(after: place)
        let answer = try await self.runtime.ask(
            self.holders[place], .read(backup: self.id, self.header.snapshots[place], offset: self.offset))
        let chunk = answer.dropFirst()
        var writer = WireWriter()
        if !chunk.isEmpty { writer.write(bytes: chunk) }
        self.offset += UInt64(chunk.count)
        if answer.first == 1 {
            writer.write(UInt32(0))
            self.place = place + 1
            self.offset = 0
        }
        return writer.bytes
    }

    func close() async { await self.runtime.tell(self.nodes, .close(backup: self.id)) }

    private func keepOpen(after place: Int) async throws {
        guard MonotonicClock.now >= self.keptAt + Self.keepInterval else { return }
        self.keptAt = MonotonicClock.now
        for (node, places) in Dictionary(grouping: place + 1..<self.holders.count, by: { self.holders[$0] }) {
            _ = try await self.runtime.ask(node, .keep(backup: self.id, places.map { self.header.snapshots[$0] }))
        }
    }
}
