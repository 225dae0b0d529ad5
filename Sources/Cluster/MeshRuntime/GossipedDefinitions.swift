internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import Synchronization

/// What the log of the meta group says of definitions, on its way to all members: each keeps all of them, tells the others what was
/// applied through it, and asks one whose advertised digest stays another than its own to compare. The higher version wins.
final class GossipedDefinitions: DefinitionRegistry {
    /// How many bytes of entries go into one frame; the longest entry is far below it.
    private static let frameBytesMax = 512 << 10
    private static let keyPrefix = Array("definition/".utf8)
    private static let spreadTimeout: Duration = .seconds(1)
    /// Each has at most some 320 KiB, and an entry of the log has room for 2 MiB.
    private static let entriesPerAdoption = 6

    private let table = Mutex(DefinitionTable())
    /// Whether the table has `MeshMark.paused`.
    private let hasPause = Atomic(false)
    /// The node has started without definitions, and has not fetched those of its mesh yet.
    let isUninformed = Atomic(false)
    /// What other members advertise.
    private let digests = Mutex<[NodeID: UInt64]>([:])
    private let storage: any Storage
    private let directory: any MemberDirectory
    private let requests: Requests
    private let logger: Logger
    private let send: @Sendable (PeerFrame, NodeID) -> PeerSend
    private let observer = Mutex<Observer?>(nil)

    init(
        storage: any Storage, directory: any MemberDirectory, requests: Requests, logger: Logger,
        send: @escaping @Sendable (PeerFrame, NodeID) -> PeerSend
    ) {
        self.storage = storage
        self.directory = directory
        self.requests = requests
        self.logger = logger
        self.send = send
    }

    /// Calls `observer` without a lock, after the table has changed, with names and what became of them.
    func observe(_ observer: @escaping @Sendable ([(String, DefinitionTable.Change)]) -> Void) {
        self.observer.withLock { $0 = Observer(tell: observer) }
    }

    private func changed(_ changes: [(String, DefinitionTable.Change)]) {
        if !changes.isEmpty { self.observer.withLock { $0 }?.tell(changes) }
    }

    func recover() async throws {
        var entries: [AppliedDefinition] = []
        try await self.storage.read(StorageRange(prefix: Self.keyPrefix)) { entry in
            var reader = WireReader(entry.value.raw)
            entries.append(try reader.appliedDefinition())
            try reader.end()
        }
        self.table.withLock { table in
            table.merge(entries)
            self.notePause(in: table)
        }
    }

    var isPaused: Bool { self.isUninformed.load(ordering: .acquiring) || self.hasPause.load(ordering: .acquiring) }

    private func notePause(in table: DefinitionTable) {
        self.hasPause.store(table[MeshMark.paused.rawValue]?.definition != nil, ordering: .releasing)
    }

    func resolve(_ path: ActorPath) -> AppliedDefinition? { self.table.withLock { $0.resolve(path) } }

    var snapshot: DefinitionTable { self.table.withLock { $0 } }

    subscript(key: String) -> AppliedDefinition? { self.table.withLock { $0[key] } }

    func definitions(ofKind kind: String) -> [ActorDefinition] { self.table.withLock { $0.definitions(ofKind: kind) } }

    var all: [AppliedDefinition] { self.table.withLock { $0.entries.filter { $0.definition != nil } } }

    /// What the log of the mesh says of definitions. Returns once it is durable here and the members that answer in time know
    /// what is news.
    func take(_ entries: [AppliedDefinition], telling news: [AppliedDefinition]) async {
        self.merge(entries)
        await self.storage.commit(StorageBatch())
        await self.spread(news, to: self.directory.placeable, within: Self.spreadTimeout)
    }

    func compare(with log: DefinitionTable) -> [AppliedDefinition] {
        guard log.digest != self.digest else { return [] }
        self.merge(log.entries)
        let newer = self.table.withLock { $0.entries }.filter { entry in
            log[entry.name].map(entry.supersedes) ?? (log.entries.count < log.capacity)
        }
        return Array(newer.prefix(Self.entriesPerAdoption))
    }

    // MARK: with other members

    /// Tells the members and waits a moment for those that answer, so that the author of a definition can use it
    /// anywhere. Returns those that do not answer, which learn of it at the next comparison.
    @discardableResult
    func spread(_ entries: [AppliedDefinition], to members: [NodeID], within timeout: Duration) async -> [NodeID] {
        guard !entries.isEmpty else { return [] }
        let deadline = MonotonicClock.now + timeout
        return await withTaskGroup(of: [NodeID].self) { group in
            for peer in members where peer != self.directory.localID {
                group.addTask {
                    let answer = await self.requests.perform(to: peer, deadline: deadline) { number in
                        self.push(entries, to: peer, correlation: number)
                    }
                    return if case .acknowledged = answer { [] } else { [peer] }
                }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
    }

    var digest: UInt64 { self.table.withLock { $0.digest } }

    func advertised(_ digest: UInt64, by peer: NodeID) { self.digests.withLock { $0[peer] = digest } }

    /// Those of `members` that do not advertise the digest of this node; who has no definitions advertises none. The
    /// others are forgotten.
    func differing(among members: [NodeID]) -> Set<NodeID> {
        let own = self.digest
        return self.digests.withLock { digests in
            digests = digests.filter { members.contains($0.key) }
            return Set(members.filter { $0 != self.directory.localID && digests[$0, default: 0] != own })
        }
    }

    /// Asks a member to compare tables.
    func offer(to peer: NodeID, isResponse: Bool = false) {
        let digest = self.table.withLock { $0.digest }
        let frame = DefinitionsFrame.offer(digest: digest, isResponse: isResponse)
        _ = self.send(PeerFrame(kind: .definitions, body: frame.encoded()), peer)
    }

    /// Merges what a member has, and returns whether all of that has arrived. The member acknowledges an empty list of
    /// entries after it has answered the offer, since frames to one peer keep their order.
    func fetch(from peer: NodeID, within timeout: Duration) async -> Bool {
        let answer = await self.requests.perform(to: peer, deadline: MonotonicClock.now + timeout) { number in
            self.offer(to: peer)
            let frame = PeerFrame(kind: .definitions, correlation: number, body: DefinitionsFrame.entries([]).encoded())
            if self.send(frame, peer) != .queued { self.requests.answered(number, by: peer, .disconnected) }
        }
        return if case .acknowledged = answer { true } else { false }
    }

    /// Before a frame that needs the definition of a path: frames to one peer keep their order.
    func push(matching path: ActorPath, to peer: NodeID) -> Bool {
        guard let entry = self.resolve(path) else { return false }
        self.push([entry], to: peer, correlation: 0)
        return true
    }

    private func push(_ entries: [AppliedDefinition], to peer: NodeID, correlation: UInt64) {
        var rest = entries[...]
        while !rest.isEmpty {
            let (frame, count) = DefinitionsFrame.encoded(entries: rest, bytesMax: Self.frameBytesMax)
            rest = rest.dropFirst(count)
            // The last one is to be acknowledged; those before it have arrived when it has.
            let number = rest.isEmpty ? correlation : 0
            guard case .queued = self.send(PeerFrame(kind: .definitions, correlation: number, body: frame), peer) else {
                return self.requests.answered(correlation, by: peer, .disconnected)
            }
        }
    }

    func received(_ frame: DefinitionsFrame, correlation: UInt64, from peer: NodeID) {
        switch frame {
        case .offer(let digest, let isResponse):
            let entries = self.table.withLock { $0.digest == digest ? nil : $0.entries }
            guard let entries else { return }
            self.push(entries, to: peer, correlation: 0)
            // Who asked first may know more: it compares again, once.
            if !isResponse { self.offer(to: peer, isResponse: true) }
        case .entries(let entries):
            self.merge(entries)
            guard correlation != 0 else { return }
            let answer = DefinitionsFrame.acknowledged
            _ = self.send(PeerFrame(kind: .definitions, correlation: correlation, body: answer.encoded()), peer)
        case .acknowledged: self.requests.answered(correlation, by: peer, .acknowledged)
        }
    }

    private func merge(_ entries: [AppliedDefinition]) {
        let changes = self.table.withLock { table -> [(AppliedDefinition, DefinitionTable.Change)] in
            let existing = Set(entries.map(\.name).filter { table[$0]?.definition != nil })
            let changed = table.merge(entries).compactMap { table[$0] }
            self.notePause(in: table)
            if !changed.isEmpty { self.storage.commit(Self.batch(of: changed)) {} }
            return changed.map { entry in
                (entry, entry.definition == nil ? .deleted : existing.contains(entry.name) ? .updated : .created)
            }
        }
        for (entry, change) in changes {
            self.logger.info(
                "a definition changed",
                metadata: ["name": "\(entry.name)", "change": "\(change)", "version": "\(entry.version)"])
        }
        self.changed(changes.map { ($0.0.name, $0.1) })
    }

    static func batch(of entries: [AppliedDefinition]) -> StorageBatch {
        var batch = StorageBatch()
        for entry in entries {
            var writer = WireWriter()
            writer.write(entry)
            batch.put(Self.keyPrefix + Array(entry.name.utf8), writer.bytes)
        }
        return batch
    }
}

private struct Observer {
    var tell: @Sendable ([(String, DefinitionTable.Change)]) -> Void
}
