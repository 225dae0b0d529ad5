public import MeshCore

/// The encoding of a migration, which may be larger than a frame, a log entry or a stored value.
///
/// Staged pieces hold the list of new values and then the list of replaced ones. Saved pieces hold only the second list.
public enum Migration {
    static let pieceBytes = 512 << 10

    /// Decodes the saved pieces into the changes that undo the migration.
    public static func saved(in pieces: [[UInt8]]) throws(WireError) -> [StateChange] {
        try self.decode(Array(pieces.joined())).changes
    }

    static func encode(_ changes: [StateChange]) -> [UInt8] {
        var writer = WireWriter()
        writer.write(changes: changes)
        return writer.bytes
    }

    /// Returns the first list, and the bytes behind it.
    static func decode(_ bytes: [UInt8]) throws(WireError) -> (changes: [StateChange], rest: [UInt8]) {
        var reader = WireReader(bytes.raw)
        // A migration may delete every key, and set as many others.
        let changes = try reader.stateChanges(limit: 2 * Turn.changesMax)
        return (changes, try reader.array(reader.remaining))
    }

    static func pieces(of bytes: [UInt8]) -> [[UInt8]] {
        stride(from: 0, to: bytes.count, by: self.pieceBytes).map { Array(bytes[$0...].prefix(self.pieceBytes)) }
    }
}

extension TurnResult {
    /// A larger turn is staged, so that the saved values never push a turn over a limit.
    private static let unstagedMax = (bytes: 256 << 10, changes: 256)

    /// Makes this the turn of a migration.
    ///
    /// - Parameter replaced: the earlier value of each key that it changes.
    public mutating func migrate(saving replaced: [StateChange]) {
        let own = self.changes.filter(\.isOfState)
        // The leader refuses such a turn, and names the cause.
        guard own.count <= 2 * Turn.changesMax, replaced.count <= 2 * Turn.changesMax,
            own.allSatisfy({ $0.key.count <= StateChange.keyBytesMax }),
            own.allSatisfy({ $0.value?.count ?? 0 <= StateChange.valueBytesMax })
        else { return }
        let saved = Migration.encode(replaced)
        let bytes = self.letters.reduce(self.reply.count + saved.count) { $0 + $1.envelope.byteCount }
        guard
            self.changes.count > Self.unstagedMax.changes
                || self.changes.reduce(bytes, { $0 + ($1.value?.count ?? 0) })
                    + self.timers.reduce(0, { $0 + $1.bodyByteCount }) > Self.unstagedMax.bytes
        else { return self.changes.append(LifeChange.save(saved).change) }
        let pieces = Migration.pieces(of: Migration.encode(own) + saved)
        guard let count = UInt8(exactly: pieces.count) else { return }
        self.changes.removeAll(where: \.isOfState)
        self.changes.append(LifeChange.migrate(pieces: count).change)
        self.pieces = pieces
    }

    /// How many pieces must be staged before this turn.
    var pieceCount: UInt8 {
        if case .migrate(let count)? = self.changes.last.flatMap(LifeChange.init) { count } else { 0 }
    }
}

extension HostFrame {
    /// What brings this frame to its receiver. The pieces of a migration go ahead of its report, each as a report.
    public var withPieces: [HostFrame] {
        guard case .report(var report) = self, case .finished(var result) = report.end, !result.pieces.isEmpty else {
            return [self]
        }
        let pieces = result.pieces.enumerated().map { number, piece in
            let staging = TurnResult(changes: [LifeChange.stage(UInt8(number), piece).change])
            return HostFrame.report(TurnReport(report.activation, number: report.number, .finished(staging)))
        }
        result.pieces = []
        report.end = .finished(result)
        return pieces + [.report(report)]
    }
}

/// How many saved and staged pieces an actor has.
public struct PieceIndex: Hashable, Sendable, StoredRecord {
    public var saved: UInt8 = 0
    var staged: UInt8 = 0
    /// When the saved pieces are removed, in milliseconds since 1970.
    public var expires: UInt64 = 0

    init() {}

    func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 10)
        writer.write(self.saved)
        writer.write(self.staged)
        writer.write(self.expires)
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.saved = try reader.read()
        self.staged = try reader.read()
        self.expires = try reader.read()
        try reader.end()
    }
}
