public import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import Synchronization

/// The key-value store and the artifacts, as one node offers them. Operations on one key are linearizable.
///
/// Its large values are blobs, whose actors `AgentService` installs.
public final class Store: MeshService {
    /// Each has its own keys.
    public enum Space: String, CaseIterable, Sendable {
        case kv, artifacts

        public var valueBytesMax: Int { self == .kv ? 1 << 20 : 100 << 20 }
        var noun: String { self == .kv ? "key" : "artifact" }

        /// Each namespace has its own ranges.
        func name(of namespace: String?) -> String { self.rawValue + (namespace.map { "." + $0 } ?? "") }
    }

    public struct WriteOptions: Sendable {
        /// The revision that the key must have; 0 if it must not exist.
        public var revision: Int?
        /// A second write to the same key with this value changes nothing, and returns the first one's revision.
        public var idempotencyKey: String?
        /// For a repeat: the time since the first try.
        public var age: Duration?

        public init(revision: Int? = nil, idempotencyKey: String? = nil, age: Duration? = nil) {
            self.revision = revision
            self.idempotencyKey = idempotencyKey
            self.age = age
        }
    }

    public enum WatchEvent: Sendable {
        case entries([StoreEntry])
        /// All current entries have been delivered, and changes follow.
        case ready
    }

    static let serviceName = "store"
    /// One page of a listing ends after this many ranges, or once it has this many bytes.
    private static let pageMax = (ranges: 64, bytes: 1 << 20)
    private static let knownSpacesMax = 1_024

    let actors: ActorClient
    /// The first keys of the ranges that this node knows, in order, by the name of their space or volume.
    private let ranges = Mutex<[String: [String]]>([:])
    /// Notices may be lost, so watchers also read the feed once in each period.
    private let changes = Signal(period: .seconds(2))

    public init(mesh: any MeshClient) { self.actors = ActorClient(mesh: mesh) }

    public var meshExtension: MeshExtension {
        func inline(_ path: SystemPath, _ actor: some InlineActor) -> HandlerKind {
            HandlerKind(
                name: path.rawValue, execution: .inline(actor), mailboxLimit: 1_000_000, idleTimeout: .seconds(20))
        }
        return MeshExtension(handlers: [inline(.range, RangeActor()), inline(.feed, FeedActor())], services: [self])
    }

    public var name: String { Self.serviceName }
    public func answer(_ request: [UInt8]) async -> [UInt8] { [] }
    public func receive(notice: [UInt8]) { self.changes.fire() }

    /// Waits briefly until this node has joined its mesh, and throws `unavailable` if it has not.
    public func checkAvailable() async throws { try await self.actors.mesh.awaitMesh() }

    // MARK: Reading

    public func get(_ key: String, in space: Space, of namespace: String? = nil) async throws -> StoreEntry {
        try NamePattern.checkName(key, as: "key")
        guard let entry = try await self.find(key, in: space.name(of: namespace)) else {
            throw MeshError(.notFound, "there is no \(space.noun) '\(key)'")
        }
        return entry
    }

    func find(_ key: String, in space: String) async throws -> StoreEntry? {
        try await self.ask(.read(from: key, scan: nil), about: key, in: space).entries.first.map {
            try JSON.decode(from: $0)
        }
    }

    /// One piece of a value, counted from 0. Nil after the last.
    public func piece(_ index: Int, of entry: StoreEntry) async throws -> [UInt8]? {
        try await self.actors.piece(index, of: entry.value ?? StoredBytes())
    }

    /// In the order of the keys' bytes.
    public func list(
        _ filter: KeyFilter, in space: Space, of namespace: String? = nil, from first: String = "", limit: Int
    ) async throws
        -> EntryList
    {
        let page = try await self.page(filter, in: space.name(of: namespace), from: first, limit: limit)
        return EntryList(entries: page.entries.map(\.view), next: page.next)
    }

    /// Delivers the current entries of the key-value store, and then its changes. Returns if it has fallen too far behind.
    ///
    /// A change may be older than an entry that was already delivered; the revisions tell.
    public func watch(_ filter: KeyFilter, of namespace: String? = nil, _ deliver: (WatchEvent) async throws -> Void)
        async throws
    {
        let space = Space.kv.name(of: namespace)
        let lease = FeedActor.Command.watch(node: self.actors.mesh.localNode.description)
        var position = try await self.actors.call(SystemPath.feed(space), lease, as: Int.self).answer
        var renewed = ContinuousClock.now
        var next: String? = ""
        while let first = next {
            let page = try await self.page(filter, in: space, from: first, limit: 1_000)
            try await deliver(.entries(page.entries))
            next = page.next
        }
        try await deliver(.ready)
        while true {
            if .now - renewed > FeedActor.lease / 3 {
                _ = try await self.actors.call(SystemPath.feed(space), lease, as: Ignored.self)
                renewed = .now
            }
            let version = self.changes.version
            let (isComplete, lines) = try await self.actors.call(
                SystemPath.feed(space), FeedActor.Command.read(from: position), as: Bool.self)
            guard isComplete else { return }
            position += lines.count
            let entries = try lines.map { try JSON.decode(StoreEntry.self, from: $0) }.filter { filter.matches($0.key) }
            if !entries.isEmpty { try await deliver(.entries(entries)) }
            if lines.isEmpty { try await self.changes.wait(after: version) }
        }
    }

    func page(
        _ filter: KeyFilter, in space: String, from first: String, limit: Int
    ) async throws -> (entries: [StoreEntry], next: String?) {
        var entries = [StoreEntry]()
        var bytes = 0
        var key = first.precedes(filter.start) ? filter.start : first
        for _ in 0..<Self.pageMax.ranges where entries.count < limit && bytes < Self.pageMax.bytes {
            let scan = RangeActor.Scan(filter: filter, limit: limit - entries.count)
            let (answer, lines) = try await self.ask(.read(from: key, scan: scan), about: key, in: space)
            entries += try lines.map { try JSON.decode(StoreEntry.self, from: $0) }
            bytes += lines.reduce(0) { $0 + $1.count }
            guard case .entries(let next?) = answer else { return (entries, nil) }
            key = next
        }
        return (entries, key)
    }

    // MARK: Writing

    /// Stores the pieces that `next` returns, and returns the key's new revision. `size` is their length, if it is known.
    public func put(
        _ key: String, in space: Space, of namespace: String? = nil, _ options: WriteOptions = WriteOptions(),
        size: Int? = nil,
        from next: () async throws -> [UInt8]?
    ) async throws -> Int {
        try NamePattern.checkName(key, as: "key")
        let firstSent = options.age.map { wallClock() - $0.wholeMilliseconds }
        guard size ?? 0 <= space.valueBytesMax,
            let value = try await self.actors.write(upTo: size ?? space.valueBytesMax, from: next)
        else {
            throw MeshError(
                .tooLarge, "the value has more than \(space.valueBytesMax >> 20) MiB",
                hint: space == .kv ? "store it as an artifact" : "split it into several artifacts")
        }
        return try await self.write(
            value, to: key, in: space.name(of: namespace), noun: space.noun, options, firstSent: firstSent)
    }

    /// Deleting a key that does not exist is no error.
    public func delete(
        _ key: String, in space: Space, of namespace: String? = nil, _ options: WriteOptions = WriteOptions()
    ) async throws {
        try NamePattern.checkName(key, as: "key")
        let firstSent = options.age.map { wallClock() - $0.wholeMilliseconds }
        _ = try await self.write(
            nil, to: key, in: space.name(of: namespace), noun: space.noun, options, firstSent: firstSent)
    }

    func write(
        _ value: StoredBytes?, to key: String, in space: String, noun: String, _ options: WriteOptions,
        firstSent: UInt64?, writer: String? = nil
    ) async throws -> Int {
        let token = options.idempotencyKey.map { Fingerprint(of: digest(key, $0).utf8).low } ?? .random(in: 0 ... .max)
        var write = RangeActor.Write(
            key: key, value: value, expected: options.revision, token: token, firstSent: firstSent, writer: writer)
        let now = wallClock()
        let answer: RangeActor.Answer
        do {
            answer = try await self.route(key, in: space) { path in
                try await self.actors.send(JSON.encode(RangeActor.Command.write(write)), to: path) {
                    write.firstSent = firstSent ?? now
                    return JSON.encode(RangeActor.Command.write(write))
                }
            }.answer
        } catch var error as MeshError {
            error.accepted = .unknown
            throw error
        }
        switch answer {
        case .written(let revision): return revision
        case .conflict(let revision):
            if write.firstSent == nil, let blob = value?.blob { self.actors.discard(blob) }
            let state = revision == 0 ? "does not exist" : "exists with revision \(revision)"
            throw MeshError(.conflict, "the \(noun) '\(key)' \(state)", hint: "read it again, and then retry")
        default:
            throw MeshError(
                .deadlineExceeded, "an earlier try of this write may have been applied, so it was not repeated",
                hint: "read the \(noun) to find out", accepted: .unknown)
        }
    }

    // MARK: Finding a key's range

    private func ask(
        _ command: RangeActor.Command, about key: String, in space: String
    ) async throws -> (answer: RangeActor.Answer, entries: [[UInt8]]) {
        try await self.route(key, in: space) { try await self.actors.send(JSON.encode(command), to: $0) }
    }

    private func route(
        _ key: String, in space: String, _ send: (ActorPath) async throws -> [UInt8]
    ) async throws -> (answer: RangeActor.Answer, entries: [[UInt8]]) {
        var backoff = PollBackoff(for: self.actors.timeout)
        while true {
            let first = self.ranges.withLock {
                $0[space, default: []].prefix(Self.count(upTo: key, in: $0[space] ?? [])).last
            }
            let path = RangeActor.path(of: space, from: first ?? "")
            let reply = try Lines.answer(RangeActor.Answer.self, in: try await send(path))
            switch reply.answer {
            case .moved(let next):
                self.ranges.withLock { ranges in
                    // Volumes come and go.
                    if ranges[space] == nil, ranges.count >= Self.knownSpacesMax { ranges.removeAll() }
                    let index = Self.count(upTo: next, in: ranges[space] ?? [])
                    let isNew = ranges[space]?.prefix(index).last?.precedes(next) ?? true
                    if isNew { ranges[space, default: []].insert(next, at: index) }
                }
            case .notReady:
                guard try await backoff.wait() else {
                    throw MeshError(
                        .unavailable, "the keys of \(path) have not arrived there",
                        hint: "'meshnode partitions' shows whether a partition has no leader", retryAfter: .seconds(1))
                }
            default: return reply
            }
        }
    }

    /// How many of the sorted keys are not after `key`.
    private static func count(upTo key: String, in keys: [String]) -> Int {
        var low = 0
        var high = keys.count
        while low < high {
            let middle = (low + high) / 2
            if key.precedes(keys[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
