public import MeshCore

/// What a turn does to an actor as a whole. It travels as a marked `StateChange`, and waits for the version gate.
public enum LifeChange: Hashable, Sendable {
    /// Ends the life after the rest of the turn. The turn's own changes delete the state, and cancel the timers.
    case end
    /// Deletes a state that has too many keys to name.
    case dropState
    /// The ending life has more named timers than its turn can cancel. The leader removes them afterwards.
    case leaveTimers
    /// Forgets the open callbacks of ended lives, and blanks the replies under these keys of `PartitionKeys.replyOwners`.
    case erase(replies: [Fingerprint])
    /// Keeps the values that a migration replaces, as encoded by `Migration`.
    case save([UInt8])
    /// Stores one piece of a migration, which has no effect yet.
    case stage(UInt8, [UInt8])
    /// Applies the migration whose pieces were staged.
    case migrate(pieces: UInt8)
    /// Brings back the saved values.
    case restore(pieces: UInt8)

    private static let lifeMark: UInt8 = 0xFD
    static let migrationMark: UInt8 = 0xFB

    /// Nil for any other change.
    public init?(_ change: StateChange) {
        let key = change.key
        guard key.count >= 2, key[0] == Self.lifeMark || key[0] == Self.migrationMark else { return nil }
        let (number, value) = (key.count > 2 ? key[2] : 0, change.value ?? [])
        switch (key[0], key[1]) {
        case (Self.lifeMark, 1): self = .end
        case (Self.lifeMark, 2): self = .dropState
        case (Self.lifeMark, 3): self = .leaveTimers
        case (Self.lifeMark, 4):
            var reader = WireReader(value.raw)
            var replies: [Fingerprint] = []
            while let reply = try? reader.fingerprint() { replies.append(reply) }
            self = .erase(replies: replies)
        case (Self.migrationMark, 1): self = .save(value)
        case (Self.migrationMark, 2): self = .stage(number, value)
        case (Self.migrationMark, 3): self = .migrate(pieces: number)
        case (Self.migrationMark, 4): self = .restore(pieces: number)
        default: return nil
        }
    }

    public var change: StateChange {
        switch self {
        case .end: return StateChange(key: [Self.lifeMark, 1], value: nil)
        case .dropState: return StateChange(key: [Self.lifeMark, 2], value: nil)
        case .leaveTimers: return StateChange(key: [Self.lifeMark, 3], value: nil)
        case .erase(let replies):
            var writer = WireWriter()
            for reply in replies { writer.write(reply) }
            return StateChange(key: [Self.lifeMark, 4], value: writer.bytes)
        case .save(let values): return StateChange(key: [Self.migrationMark, 1], value: values)
        case .stage(let number, let piece): return StateChange(key: [Self.migrationMark, 2, number], value: piece)
        case .migrate(let pieces): return StateChange(key: [Self.migrationMark, 3, pieces], value: nil)
        case .restore(let pieces): return StateChange(key: [Self.migrationMark, 4, pieces], value: nil)
        }
    }

    /// The changes that end a life whose state has these keys.
    ///
    /// A deleted range slows down reads until it is compacted, so an ordinary state is deleted key by key.
    static func ending(stateKeys keys: [[UInt8]]) -> [StateChange] {
        (keys.count > 256 ? [Self.dropState.change] : keys.map { StateChange(key: $0, value: nil) }) + [Self.end.change]
    }
}

extension StateChange {
    /// It has no mark. No byte of UTF-8 is this high.
    var isOfState: Bool { self.key.first ?? 0 < 0xF8 }
}

extension TurnResult {
    public var endsLife: Bool { self.changes.last.flatMap(LifeChange.init) == .end }

    /// Makes this the last turn of a life. Its changes must delete the whole state.
    public mutating func endLife() {
        let keys = self.changes.filter(\.isOfState).map(\.key)
        self.changes.removeAll { $0.isOfState || $0.row != nil || $0.keptEventsMax != nil }
        self.changes += LifeChange.ending(stateKeys: keys)
        self.timers = []
    }
}

/// What the leader removes of an actor without a turn. It waits for the version gate.
public enum Tidying: Hashable, Sendable {
    /// Named timers of an ended life.
    case timers([String], areLast: Bool)
    /// The life had no row left at this version, and the actor no state.
    case rows(of: ActorLife, version: UInt64)
    /// The record, if no turn was applied since the end of a life.
    case record
}

extension WireWriter {
    mutating func write(_ tidying: Tidying) {
        switch tidying {
        case .timers(let names, let areLast):
            self.write((areLast ? 2 : 1) as UInt8)
            self.write(UInt16(names.count))
            for name in names { self.write(shortText: name) }
        case .rows(let life, let version):
            self.write(3 as UInt8)
            life.write(to: &self)
            self.write(version)
        case .record: self.write(4 as UInt8)
        }
    }
}

extension WireReader {
    mutating func tidying() throws(WireError) -> Tidying {
        let start = self.offset
        switch try self.read(UInt8.self) {
        case let tag where tag == 1 || tag == 2:
            var names: [String] = []
            for _ in 0..<(try self.count(limit: Turn.timersMax)) { names.append(try self.shortText()) }
            return .timers(names, areLast: tag == 2)
        case 3: return .rows(of: try ActorLife.read(from: &self), version: try self.read())
        case 4: return .record
        default: throw WireError(.unknownKind, at: start)
        }
    }
}
