internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// Holds the keys of a store from its own first key up to the next range's.
///
/// A full range hands its upper half to a new one. Ranges never merge, so a first key that a node has learned stays
/// valid, and a request that reaches an earlier range is sent on.
struct RangeActor: CommandActor {
    enum Command: Codable, Sendable {
        /// Answers the entry of `from`, or with a scan those from there on.
        case read(from: String, scan: Scan?)
        case write(Write)
        /// Creates this range. Its state follows as entries: a name, its value, and so on.
        case adopt
        case forgetReceipts
        /// Removes this range and all later ones.
        case drop
    }

    struct Scan: Codable, Sendable {
        var filter: KeyFilter
        var limit: Int
    }

    struct Write: Codable, Sendable {
        var key: String
        /// Nil deletes the key.
        var value: StoredBytes?
        /// The revision that the key must have; 0 if it must not exist.
        var expected: Int?
        /// The same for all tries of one write.
        var token: UInt64
        /// When the first try was sent, in milliseconds since 1970. Nil in the first try.
        var firstSent: UInt64?
        /// Only in a `Volume`.
        var writer: String?
    }

    enum Answer: Codable, Sendable {
        /// The state of this new range is still on its way.
        case notReady
        /// The key is in the range that starts at this key, or in a later one.
        case moved(to: String)
        /// The entries follow. A scan continues at `next`.
        case entries(next: String?)
        case written(revision: Int)
        case conflict(revision: Int)
        /// An earlier try may have been applied, and its receipt dropped.
        case forgotten
    }

    /// A stored format, like `JournalEntry`.
    private struct Record: Codable {
        /// The first key of the next range.
        var end: String?
        /// The revision of the latest write. A new range continues the count, so the revisions of a key only grow.
        var revision = 0
    }

    /// Proof that a write was applied. A stored format, with short names because a write stores a bucket of them.
    private struct Receipt: Codable {
        var token: UInt64
        var revision: Int
        var at: UInt64

        private enum CodingKeys: String, CodingKey {
            case token = "t"
            case revision = "r"
            case at = "a"
        }
    }

    /// The whole state fits one message and one reply.
    private static let stateMax = (keys: 640, bytes: 768 << 10)
    private static let receipts = (buckets: UInt64(128), perBucket: 32, life: UInt64(600_000))
    private static let clockSkewMax: UInt64 = 2_000
    private static let recordKey = "meta"
    private static let entryPrefix = "k"
    private static let receiptPrefix = "r"

    static func path(of space: String, from first: String) -> ActorPath {
        SystemPath.range(space, first.isEmpty ? "first" : digest(first))
    }

    func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    func demand(of command: Command) -> MessageDemand {
        if case .write(let write) = command, write.value != nil { .newWork } else { .nothing }
    }

    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        let record = try turn.load(Self.recordKey) ?? (turn.path.segments.last == "first" ? Record() : nil)
        switch command {
        case .adopt:
            for index in stride(from: 1, to: turn.entries.count, by: 2) {
                turn.state[String(decoding: turn.entries[index - 1], as: UTF8.self)] = turn.entries[index]
            }
            turn.setTimer("receipts", after: Self.receipts.life, Command.forgetReceipts)
        case .forgetReceipts: for name in turn.state.keys(prefix: Self.receiptPrefix) { turn.state[name] = nil }
        case .drop:
            for key in self.keys(from: "", in: turn) {
                turn.release(try turn.load(Self.entryPrefix + key, as: StoreEntry.self)?.value?.blob)
            }
            if let end = record?.end {
                turn.tell(Self.path(of: String(turn.path.segments[2]), from: end), Command.drop)
            }
            turn.cancelTimer("receipts")
            turn.removeState()
        case .read(let key, let scan):
            guard let record = self.owning(key, record, in: &turn) else { return }
            guard let scan else {
                return turn.reply(
                    Answer.entries(next: nil), entries: turn.state[Self.entryPrefix + key].map { [$0] } ?? [])
            }
            self.scan(scan, from: key, record, in: &turn)
        case .write(let write):
            guard let record = self.owning(write.key, record, in: &turn) else { return }
            let answer = try self.apply(write, record, in: &turn)
            turn.reply(answer)
        }
    }

    /// Returns the record if the key is in this range, and otherwise answers.
    private func owning(_ key: String, _ record: Record?, in turn: inout ActorTurn) -> Record? {
        if let record, record.end.map(key.precedes) ?? true { return record }
        turn.reply(record?.end.map { Answer.moved(to: $0) } ?? Answer.notReady)
        return nil
    }

    private func keys(from prefix: String, in turn: ActorTurn) -> [String] {
        turn.state.keys(prefix: Self.entryPrefix + prefix).map { String(decoding: $0.utf8.dropFirst(), as: UTF8.self) }
    }

    private func scan(_ scan: Scan, from first: String, _ record: Record, in turn: inout ActorTurn) {
        let keys = self.keys(from: scan.filter.start, in: turn).filter {
            !$0.precedes(first) && scan.filter.matches($0)
        }
        let later = record.end.flatMap { $0.utf8.starts(with: scan.filter.start.utf8) ? $0 : nil }
        let entries = keys.prefix(scan.limit).compactMap { turn.state[Self.entryPrefix + $0] }
        turn.reply(Answer.entries(next: keys.dropFirst(scan.limit).first ?? later), entries: entries)
    }

    private func apply(_ write: Write, _ record: Record, in turn: inout ActorTurn) throws(MeshError) -> Answer {
        let bucket = Self.receiptPrefix + String(write.token % Self.receipts.buckets)
        let receipts: [Receipt] = try turn.load(bucket) ?? []
        if let receipt = receipts.first(where: { $0.token == write.token }) {
            return .written(revision: receipt.revision)
        }
        let oldest = turn.now - min(turn.now, Self.receipts.life)
        if let firstSent = write.firstSent {
            let completeSince = receipts.count < Self.receipts.perBucket ? oldest : max(oldest, receipts[0].at)
            guard firstSent > completeSince + Self.clockSkewMax else { return .forgotten }
        }
        let old: StoreEntry? = try turn.load(Self.entryPrefix + write.key)
        if let expected = write.expected, expected != old?.revision ?? 0 {
            return .conflict(revision: old?.revision ?? 0)
        }

        var record = record
        record.revision += 1
        let entry = JSON.encode(
            StoreEntry(
                key: write.key, revision: record.revision, value: write.value, writer: write.writer,
                modified: write.writer == nil ? nil : turn.now))
        turn.state[Self.entryPrefix + write.key] = write.value == nil ? nil : entry
        turn.claim(write.value?.blob)
        turn.release(old?.value?.blob)
        let space = String(turn.path.segments[2])
        if space.prefix(while: { $0 != "." }) == Store.Space.kv.rawValue, old != nil || write.value != nil {
            turn.tell(SystemPath.feed(space), FeedActor.Command.add, entries: [entry])
        }
        let kept =
            receipts.filter { $0.at >= oldest } + [Receipt(token: write.token, revision: record.revision, at: turn.now)]
        turn.store(Array(kept.suffix(Self.receipts.perBucket)), as: bucket)
        turn.setTimer("receipts", after: Self.receipts.life, Command.forgetReceipts)
        if turn.state.count > Self.stateMax.keys || turn.state.byteCount > Self.stateMax.bytes {
            self.split(&record, in: &turn)
        }
        turn.store(record, as: Self.recordKey)
        return .written(revision: record.revision)
    }

    /// The new range gets a copy of the receipts, so it recognizes the repeat of a write that this one applied.
    private func split(_ record: inout Record, in turn: inout ActorTurn) {
        let keys = self.keys(from: "", in: turn)
        let weights = keys.map {
            (turn.state[Self.entryPrefix + $0]?.count ?? 0) + Self.stateMax.bytes / Self.stateMax.keys
        }
        var middle = 0
        var rest = weights.reduce(0, +) / 2
        while rest > 0, middle < keys.count - 1 {
            rest -= weights[middle]
            middle += 1
        }
        let moved = keys[middle...].map { Self.entryPrefix + $0 }
        var entries = [Array(Self.recordKey.utf8), JSON.encode(record)]
        for name in moved + turn.state.keys(prefix: Self.receiptPrefix) {
            entries += [Array(name.utf8), turn.state[name] ?? []]
        }
        for name in moved { turn.state[name] = nil }
        record.end = keys[middle]
        turn.tell(Self.path(of: String(turn.path.segments[2]), from: keys[middle]), Command.adopt, entries: entries)
    }
}
