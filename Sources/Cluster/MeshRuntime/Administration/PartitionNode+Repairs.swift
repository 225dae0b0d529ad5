internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// The message that a retry or a skip is about. It is named first, so that a repeated request cannot skip a second one.
struct HeadMessage: Codable, Sendable {
    var id: String
    /// Nil for an ephemeral message.
    var offset: UInt64?
    /// Whether `actors --stuck` lists its actor. Nil from 0.7.
    var isStuck: Bool?
}

// Watches and repairs of actors whose partition this node leads.
extension PartitionNode {
    static let watchTime = Duration.seconds(8)
    /// Leaves room in a frame.
    private static let snapshotBytesMax = PeerFrame.bytesMax - (64 << 10)

    func snapshot(of path: ActorPath, unless known: UInt64?, showsCode: Bool) async throws -> ActorSnapshot {
        guard let known else { return try await self.snapshot(of: path, showsCode: showsCode) }
        let partition = self.partition(of: path)
        let watchers = self.surroundings.watchers
        let signal = watchers.add(path)
        defer { if watchers.remove(path) { _ = self.surroundings.submit(.watch(path, isOn: false), to: partition) } }
        _ = self.surroundings.submit(.watch(path, isOn: true), to: partition)
        let (fired, seen) = (signal.version, self.live(path)?.record?.version)
        var snapshot = try await self.snapshot(of: path, showsCode: showsCode)
        guard snapshot.digest == known else { return snapshot }
        let deadline = MonotonicClock.now + Self.watchTime
        // A lead forgets its watchers when it resigns, so the version in memory is compared too, once a second.
        while signal.version == fired, MonotonicClock.now < deadline, let live = self.live(path),
            live.record?.version == seen
        {
            try await signal.wait(after: fired)
        }
        snapshot = try await self.snapshot(of: path, showsCode: showsCode)
        if snapshot.digest == known { snapshot.state = nil }
        return snapshot
    }

    private func snapshot(of path: ActorPath, showsCode: Bool) async throws -> ActorSnapshot {
        let (version, values) = try await self.stored(path, bytesMax: Self.snapshotBytesMax)
        // An actor has no state until its import is finished.
        let isWhole = values.last?.key != StateChange.unfinishedImportKey
        let actor = ListedState(path: path, version: version, values: isWhole ? values : [])
        var json = actor.state
        if showsCode {
            let member = Array("\"\(StatePatch.codeVersionKey)\":".utf8) + actor.codeVersion
            json.insert(contentsOf: member + (json.count > 2 ? "," : "").utf8, at: 1)
        }
        guard json.count < Self.snapshotBytesMax else { throw Self.tooLarge(path, Self.snapshotBytesMax) }
        return ActorSnapshot(
            version: version, digest: sipHash24(json, key: (version, 0)),
            state: try JSON.decode(RawJSON.self, from: json))
    }

    /// The version and all values, as of one moment.
    func stored(_ path: ActorPath, bytesMax: Int) async throws -> (version: UInt64, values: [StorageEntry]) {
        let prefix = PartitionKeys.values(of: path)
        let range = StateRead.range(prefix: prefix, start: prefix, limit: 2 * ActorState.keysMax, bytesMax: bytesMax)
        let lists = try await self.readAsLeader(
            ActorRecords.versionReads(of: path) + [range], of: self.partition(of: path))
        let entries = lists.last ?? []
        guard entries.reduce(0, { $0 + $1.key.count + $1.value.count }) < bytesMax else {
            throw Self.tooLarge(path, bytesMax)
        }
        let values = try entries.map {
            StorageEntry(
                key: PartitionKeys.stateKey(of: $0.key, path: path), value: try StateValue(decoding: $0.value).bytes)
        }
        return (try ActorRecords.version(in: lists), values)
    }

    private static func tooLarge(_ path: ActorPath, _ bytesMax: Int) -> MeshError {
        MeshError(
            .tooLarge, "the state of \(path) has more than the \(Human.bytes(bytesMax)) that can be read at once",
            hint: "'meshnode state export \(path)' reads it in pages")
    }

    /// Returns the new version.
    func patch(_ path: ActorPath, _ patch: StatePatch) async throws -> UInt64 {
        let (version, values) = try await self.stored(path, bytesMax: 2 * LeadLimits().stateBytesMax)
        guard version == patch.version else {
            throw MeshError(
                .conflict, "\(path) has the version \(version), not \(patch.version)", hint: "read its state again")
        }
        let before = ActorState(entries: values)
        var state = before
        // A value in the new form would be migrated a second time.
        if let current = patch.codeVersions.first, patch.set[StatePatch.codeVersionKey] == nil {
            let stored = before[StatePatch.codeVersionKey].flatMap { try? JSON.decode(String.self, from: $0) }
            guard before.isEmpty || stored.map(patch.codeVersions.contains) == true else {
                throw MeshError(
                    .invalidArgument, "\(path) has had no turn in version \(current), so its state is not migrated",
                    hint: "call one of its methods first, or write the old form with 'meshnode state set --unmigrated'")
            }
            if before.isEmpty { state[StatePatch.codeVersionKey] = JSON.encode(current) }
        }
        for key in patch.delete { state[key] = nil }
        for (key, value) in patch.set { state[key] = value.bytes }
        try state.checkFits(at: path)
        let changes = state.takeChanges()
        try await self.repair(path, by: .patch(changes, version: version))
        return version + 1
    }

    func head(of path: ActorPath) async throws -> HeadMessage {
        try await self.confirmLeadership(of: self.partition(of: path))
        guard let live = self.live(path) else { throw Self.notLeader(of: self.partition(of: path)) }
        // A message that only waits for its turn is not to blame.
        let isStuck = self.hindrance(of: live, at: self.configuration.clock().now).map { $0.delay == nil } ?? false
        if let turn = live.activity?.turn {
            return HeadMessage(id: turn.message.description, offset: turn.offset?.rawValue, isStuck: isStuck)
        }
        guard let offset = live.head else { throw Self.noMessage(at: path) }
        let envelope = try Envelope(decoding: await self.message(offset, of: path))
        return HeadMessage(id: envelope.message.id.description, offset: offset.rawValue, isStuck: isStuck)
    }

    func unblock(_ path: ActorPath, at head: HeadMessage, isSkipping: Bool) async throws {
        let offset = head.offset.map(MailboxOffset.init(rawValue:))
        // A handler that could not be started is tried again at once.
        self.hosted.definitionsChanged()
        guard isSkipping, let offset else { return try await self.repair(path, by: .retry(offset)) }
        let stored = try await self.message(offset, of: path)
        try await self.repair(path, by: .skip(offset, Envelope(decoding: stored), byteCount: UInt32(stored.count)))
    }

    private func message(_ offset: MailboxOffset, of path: ActorPath) async throws -> [UInt8] {
        let found = try await self.readAsLeader(
            [.key(PartitionKeys.message(path, offset))], of: self.partition(of: path))
        guard let entry = found.first?.first else {
            throw MeshError(.conflict, "the message has left the mailbox of \(path) meanwhile")
        }
        return entry.value
    }

    private static func noMessage(at path: ActorPath) -> MeshError {
        MeshError(
            .conflict, "no message waits at \(path)", hint: "'meshnode actors --stuck' lists those that are stuck")
    }

    func repair(_ path: ActorPath, by repair: ActorRepair) async throws {
        do {
            try await self.operate(on: path, expecting: .repaired) { .repair(path, repair, $0) }
        } catch var error as MeshError where error.code == .unavailable {
            // The next leader may commit the entry.
            error.accepted = .unknown
            throw error
        }
    }
}
