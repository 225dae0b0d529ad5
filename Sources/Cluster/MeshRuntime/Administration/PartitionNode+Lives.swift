public import MeshAPI
public import MeshCore
internal import MeshMailboxes
internal import MeshRaft

// Restores and erasures of actors whose partition this node leads.
extension PartitionNode {
    /// Brings back the values that the actor's latest migration has replaced.
    func restore(_ path: ActorPath) async throws -> RestoredState {
        let partition = self.partition(of: path)
        let (version, values) = try await self.stored(path, bytesMax: 2 * LeadLimits().stateBytesMax)
        let stored = try await self.readAsLeader([.key(PartitionKeys.pieceIndex(of: path))], of: partition).joined()
        guard let count = try stored.first.map({ try PieceIndex(decoding: $0.value).saved }), count > 0 else {
            throw MeshError(
                .notFound, "\(path) has no state from before a migration",
                hint: "it is kept for 30 days after the first turn of a new version")
        }
        let pieces = try await self.readAsLeader(
            (0..<count).map { .key(PartitionKeys.savedPiece($0, of: path)) }, of: partition)
        guard let saved = try? Migration.saved(in: pieces.joined().map(\.value)) else {
            throw MeshError(.conflict, "\(path) has had another turn meanwhile", hint: "try again")
        }
        var state = ActorState(entries: values)
        for change in saved { state[String(decoding: change.key, as: UTF8.self)] = change.value }
        try state.checkFits(at: path)
        try await self.repair(path, by: .patch([LifeChange.restore(pieces: count).change], version: version))
        let keys = saved.map { String(decoding: $0.key, as: UTF8.self) }
        return RestoredState(path: path.description, version: version + 1, keys: keys.sorted())
    }

    /// Erases what an actor leaves behind when it is deleted: its stored replies, and the errors that are still to come.
    ///
    /// It does nothing if the actor has a turn meanwhile, so its caller must look again.
    func eraseTraces(of path: ActorPath, replies: [String]) async throws {
        let keys = try replies.map { text in
            let bytes = Base64.decode(text) ?? []
            var reader = WireReader(bytes.raw)
            return Fingerprint(high: try reader.read(), low: try reader.read())
        }
        let lists = try await self.readAsLeader(ActorRecords.versionReads(of: path), of: self.partition(of: path))
        let patch = ActorRepair.patch(
            [LifeChange.erase(replies: keys).change], version: try ActorRecords.version(in: lists))
        do { try await self.repair(path, by: patch) } catch let error as MeshError
            where error.code == .conflict || error.code == .overloaded
        {}
    }
}

extension Runtime {
    private static let lifeTimeout = Duration.seconds(30)
    private static let restoreAttemptsMax = 10

    public func restore(_ path: ActorPath) async throws -> RestoredState {
        try self.refuseDataOfSystemActor(at: path)
        try await self.awaitMesh()
        try self.require(.currentFormats, for: "restores of a state")
        var attempts = 0
        while true {
            attempts += 1
            do {
                return try JSON.decode(
                    from: await self.askLeader(
                        .restore(path: path.description), of: self.partitions.partition(of: path),
                        timeout: Self.lifeTimeout))
            } catch let error as MeshError
                where error.code == .conflict && error.accepted == .no && attempts < Self.restoreAttemptsMax
            {}
        }
    }

    public func eraseForUser(_ path: ActorPath, replies: [String], deadLetters: [DeadLetterID]) async throws {
        try self.require(.currentFormats, for: "erasures of a user's actors")
        try await self.erase(path)
        _ = try await self.askLeader(
            .eraseTraces(path: path.description, replies: replies), of: self.partitions.partition(of: path),
            timeout: Self.lifeTimeout)
        _ = try await self.act(.purge, on: .named(deadLetters))
    }
}
