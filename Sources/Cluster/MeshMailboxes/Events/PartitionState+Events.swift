internal import MeshCore
internal import MeshRaft

// The events of a turn, and the position at its end.
extension PartitionState {
    /// After a class has lowered its number of kept events, a turn removes about this many at most.
    private static let trimmedPerTurnMax: UInt64 = 1_024

    /// Applies a command by `apply`. If it is a turn that commits, this also keeps its events.
    mutating func keepingEvents(
        of command: PartitionCommand, in entry: inout AppliedEntry,
        _ apply: (inout PartitionState, inout AppliedEntry) -> CommandOutcome
    ) -> CommandOutcome {
        switch command {
        case .turn(let turn), .enqueueAndTurn(_, _, let turn):
            let (life, endsLife) = (self.actors[turn.path].life, turn.changes.contains { LifeChange($0) == .end })
            // The stored reply needs the position before the turn has been applied. A life that begins has this place.
            var position = EventPosition(
                of: endsLife ? nil : life, in: entry.incarnation, at: entry.index, command: entry.command)
            let kept = endsLife ? 0 : turn.changes.count { $0.keptEventsMax != nil }
            position.number += UInt64(kept)
            entry.position = turn.needsPosition ? position : nil
            defer { entry.position = nil }
            let outcome = apply(&self, &entry)
            guard outcome.isAppliedTurn else { return outcome }
            if endsLife || life != nil && life?.id != self.actors[turn.path].life?.id {
                self.noteEnd(ofLifeAt: turn.path, in: &entry)
            }
            if kept > 0 { self.keepEvents(of: turn, in: entry) }
            return outcome
        default: return apply(&self, &entry)
        }
    }

    private mutating func keepEvents(of turn: Turn, in entry: AppliedEntry) {
        let id = self.life(of: turn.path, beginningAt: entry)
        guard var life = self.actors[turn.path].life else { return }
        let trimmedMax = life.trimmedEvents + Self.trimmedPerTurnMax
        for (index, change) in turn.changes.enumerated() {
            guard let keptMax = change.keptEventsMax else { continue }
            life.lastEvent += 1
            let row = ActorEvent(json: change.value ?? [], isKept: true).row
            self.buffer.put(PartitionKeys.event(life.lastEvent, of: turn.path, id), row, isNew: true)
            while life.lastEvent - life.trimmedEvents > keptMax, life.trimmedEvents <= trimmedMax + UInt64(index) {
                life.trimmedEvents += 1
                self.buffer.delete(PartitionKeys.event(life.trimmedEvents, of: turn.path, id))
            }
        }
        self.actors.change(turn.path) { $0.life = life }
    }

    private mutating func noteEnd(ofLifeAt path: ActorPath, in entry: inout AppliedEntry) {
        var writer = WireWriter(capacity: 8)
        writer.write(EventPosition(of: nil, in: entry.incarnation, at: entry.index, command: entry.command).place)
        self.buffer.put(PartitionKeys.lastEnd(of: path), writer.bytes)
        entry.endedLives.append(path)
    }
}

extension CommandOutcome {
    fileprivate var isAppliedTurn: Bool {
        switch self {
        case .turn(.applied), .enqueueAndTurn(_, .applied): true
        default: false
        }
    }
}

extension PartitionKeys {
    static func events(of path: ActorPath, _ life: ActorLife) -> [UInt8] { self.rows(of: path, life, table: "$events") }

    static func event(_ number: UInt64, of path: ActorPath, _ life: ActorLife) -> [UInt8] {
        self.events(of: path, life) + RowKey([.integer(Int64(clamping: number))]).encoded()
    }

    /// Actors share these keys by a short hash, so that their number is limited and none of them names an erased actor.
    /// A collision can only report a gap to a listener that has missed nothing.
    static func lastEnd(of path: ActorPath) -> [UInt8] {
        var writer = WireWriter([Kind.lastEnd.rawValue])
        writer.write(UInt16(truncatingIfNeeded: sipHash24(path.description.utf8, key: (0, 0))))
        return writer.bytes
    }
}

// An event is stored as the `value` of a row, like that of any other table.
extension ActorEvent {
    private static let rowOpening = Array(#"{"value":"#.utf8)

    init(row: [UInt8]) { self.init(json: Array(row.dropFirst(Self.rowOpening.count).dropLast()), isKept: true) }

    fileprivate var row: [UInt8] { Self.rowOpening + self.json + [UInt8(ascii: "}")] }
}
