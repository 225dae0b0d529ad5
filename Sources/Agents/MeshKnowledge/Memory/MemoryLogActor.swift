package import MeshAPI
package import MeshCore
internal import MeshRunActors
package import MeshStore

/// An append-only list that belongs to no run: a collection of vectors, or a log of episodes.
///
/// An append that is repeated is stored twice, so readers ignore duplicates.
package struct MemoryLogActor: CommandActor {
    package enum Command: Codable, Sendable {
        /// The entry follows. `generation` is used if the log is empty.
        /// An entry that marks others as removed is taken also while the disk is low.
        case append(generation: String, isRemoval: Bool? = nil)
        /// Answers the `Record` and the entries from an index.
        case read(from: Int?)
        /// Replaces entries by `erased`.
        case erase(generation: String, indexes: [Int])
        /// Erases the entries whose member has this text, here and in the segments. Answers the segments' paths.
        /// Segments that were full before `since` are left out.
        case forget(member: String, value: String, since: UInt64? = nil, fromSegment: Int? = nil)
        /// Makes this the log of the end user with this key. `external` notes memories in an external store.
        case assign(user: String, external: Bool)
        /// Like `clear`, but the log stays its user's.
        case empty
        case clear
    }

    /// A stored format, like `JournalEntry`.
    package struct Record: Codable, Sendable {
        /// Differs after the log has been cleared.
        var generation = ""
        package var log = SegmentedLog()
        var user: String?
        package var hasExternal: Bool?
        /// When the last segments were begun. A stored log may lack these times.
        var begun: [UInt64]?

        private enum CodingKeys: String, CodingKey { case generation, log, user, hasExternal, begun }

        /// The first segment that may have entries from this time or later.
        fileprivate func firstSegment(since time: UInt64) -> Int {
            let begun = self.begun ?? []
            guard let last = begun.lastIndex(where: { $0 + MemoryLogActor.clockSkewMax < time }) else { return 0 }
            return self.log.segmentCount - begun.count + last
        }
    }

    static let erased = Array("null".utf8)
    /// Within the number of messages that a turn may send.
    static let erasuresMax = 200
    private static let key = "log"
    private static let clockSkewMax: UInt64 = 3_600_000

    package init() {}

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func demand(of command: Command) -> MessageDemand {
        switch command {
        case .erase, .forget, .empty, .clear, .append(_, true): .nothing
        case .append: .newWork
        default: .progress
        }
    }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        var record = try turn.load(Self.key) ?? Record()
        turn.reply(true)
        switch command {
        case .read(let index): turn.reply(record, entries: SegmentedLog.page(from: index, in: turn.state))
        case .append(let generation, _):
            guard let entry = turn.entries.first else { return }
            if record.log.count == 0 { record.generation = generation }
            let segments = record.log.segmentCount
            record.log.append(entry, in: &turn)
            if record.log.segmentCount > segments { record.begun = (record.begun ?? []) + [turn.now] }
            turn.store(record, as: Self.key)
        case .erase(let generation, let indexes):
            guard generation == record.generation else { return }
            for index in indexes.prefix(Self.erasuresMax) where (0..<record.log.count).contains(index) {
                if let segment = record.log.segment(holding: index) {
                    turn.tell(segment, SegmentActor.Command.put(index: index, blob: nil), entries: [Self.erased])
                } else {
                    turn.state[SegmentedLog.key(index)] = Self.erased
                }
            }
        case .forget(let member, let value, let since, let first):
            if first == nil { SegmentedLog.forget(member, value, in: &turn) }
            let rest = record.log.segmentPaths.dropFirst(max(0, first ?? record.firstSegment(since: since ?? 0)))
            for segment in rest.prefix(Self.erasuresMax) {
                turn.tell(segment, SegmentActor.Command.forget(member: member, value: value))
            }
            if rest.count > Self.erasuresMax {
                turn.tell(
                    turn.path,
                    Command.forget(member: member, value: value, fromSegment: rest.startIndex + Self.erasuresMax))
            }
            turn.reply(rest.map(\.description))
        case .assign(let user, let external):
            if record.user == nil { turn.trace(user: user) }
            (record.user, record.hasExternal) = (user, external ? true : record.hasExternal)
            turn.store(record, as: Self.key)
        case .empty:
            record.log.removeSegments(in: &turn)
            turn.removeState()
            if record.user != nil {
                turn.store(Record(user: record.user, hasExternal: record.hasExternal), as: Self.key)
            }
        case .clear:
            if let user = record.user { turn.removeTrace(user: user) }
            record.log.removeSegments(in: &turn)
            turn.removeState()
        }
    }
}

/// The calls of one `MemoryLogActor`.
package struct MemoryLog: Sendable {
    let actors: ActorClient
    package let path: ActorPath

    func append(_ entry: some Encodable, isRemoval: Bool? = nil) async throws {
        try await self.send(.append(generation: randomID(), isRemoval: isRemoval), entries: [JSON.encode(entry)])
    }

    package func record() async throws -> MemoryLogActor.Record {
        try await self.actors.call(self.path, MemoryLogActor.Command.read(from: nil)).answer
    }

    /// Some entries from `index` on. Empty only if the log has been cleared.
    func page(from index: Int, of record: MemoryLogActor.Record) async throws -> [[UInt8]] {
        Array(try await self.actors.page(of: record.log, at: self.path, from: index).prefix(record.log.count - index))
    }

    package func send(_ command: MemoryLogActor.Command, entries: [[UInt8]] = []) async throws {
        _ = try await self.actors.call(self.path, command, entries: entries, as: Ignored.self)
    }
}
