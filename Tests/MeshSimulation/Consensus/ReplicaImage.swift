internal import DequeModule
internal import MeshRaft

/// What a group's state looks like on a simulated disk.
protocol DiskMachine: Sendable {
    associatedtype Change: Sendable
    associatedtype Undo: Sendable
    init()
    init?(snapshot: [UInt8])
    var snapshot: [UInt8] { get }
    /// Returns what takes it back.
    mutating func perform(_ change: Change) -> Undo
    mutating func revert(_ undo: Undo)
}

/// One write to a replica's part of the disk. They reach the platter in order; what is applied waits for a flush besides.
enum DiskWrite<Machine: DiskMachine>: Sendable {
    case log(LogWrite)
    case applied(Machine.Change, through: LogIndex)
    /// No further than the state is in table files, which goes on from there after a crash; unless too early on purpose.
    case drop(LogIndex, isEarly: Bool = false)
    case install(SnapshotEffect)
}

/// What a write has taken the place of: a crash brings it back.
enum DiskUndo<Machine: DiskMachine>: Sendable {
    case log(HardState, replaced: [LogEntry], appended: Int, ReplicaHistory)
    case dropped([LogEntry], LogPosition, ReplicaHistory)
    case incoming([UInt8])
    case chunk(Int)
    indirect case whole(ReplicaImage<Machine>)
    case nothing
}

/// What a disk holds of a replica: its log and state, and beside them what has come of a snapshot.
struct ReplicaImage<Machine: DiskMachine>: Sendable {
    var state = HardState()
    var base = LogPosition.zero
    /// From `base` on.
    var entries: Deque<LogEntry> = []
    var history: ReplicaHistory
    var applied: LogIndex = 0
    var machine = Machine()
    private var incoming: [UInt8] = []
    /// What takes the state back to the one in table files, which is all that a crash leaves of it.
    private var unflushed: [(undo: Machine.Undo, applied: LogIndex)] = []
    /// Writes to the log so far: what a watermark compares.
    var writes: UInt64 = 0

    init(replicas: ReplicaSet) { self.history = ReplicaHistory(.init(index: 0, replicas: replicas)) }

    var last: LogPosition { self.entries.last?.position ?? self.base }

    func entry(at index: LogIndex) -> LogEntry? {
        guard index > self.base.index, index <= self.last.index else { return nil }
        return self.entries[Int(index - self.base.index - 1)]
    }

    /// Whether a committed entry is here, or in the state.
    func holds(_ position: LogPosition) -> Bool {
        position.index <= self.base.index || self.entry(at: position.index)?.term == position.term
    }

    /// What the first entry of a write follows, before the write.
    func last(before write: LogWrite) -> LogPosition? {
        guard let first = write.entries.first?.index else { return nil }
        return self.entry(at: first - 1)?.position ?? (self.base.index == first - 1 ? self.base : nil)
    }

    @discardableResult
    mutating func perform(_ write: DiskWrite<Machine>) -> DiskUndo<Machine> {
        if case .applied = write {} else { self.writes += 1 }
        switch write {
        case .log(let write): return self.write(write)
        case .applied(let change, let index):
            precondition(
                index >= self.applied && index <= self.last.index,
                "has applied \(self.applied) and holds \(self.last), not \(index)")
            self.unflushed.append((self.machine.perform(change), self.applied))
            self.applied = index
            return .nothing
        case .drop(let wanted, let isEarly):
            let index = isEarly ? wanted : min(wanted, self.unflushed.first?.applied ?? self.applied)
            guard let entry = self.entry(at: index) else { return .nothing }
            let count = Int(index - self.base.index)
            let undo = DiskUndo<Machine>.dropped(Array(self.entries.prefix(count)), self.base, self.history)
            self.entries.removeFirst(count)
            self.base = entry.position
            self.history.drop(through: index)
            return undo
        case .install(let effect): return self.install(effect)
        }
    }

    /// The latest write that is not taken back yet was never done.
    mutating func revert(_ undo: DiskUndo<Machine>) {
        self.writes -= 1
        switch undo {
        case .log(let state, let replaced, let appended, let history):
            self.entries.removeLast(appended)
            self.entries.append(contentsOf: replaced)
            (self.state, self.history) = (state, history)
        case .dropped(let entries, let base, let history):
            self.entries.prepend(contentsOf: entries)
            (self.base, self.history) = (base, history)
        case .incoming(let bytes): self.incoming = bytes
        case .chunk(let count): self.incoming.removeLast(count)
        case .whole(let image): self = image
        case .nothing: break
        }
    }

    /// The state is in table files now; everything in the log must be on the platter.
    mutating func flush() { self.unflushed = [] }

    /// The process is gone, and with it what only its memory had.
    mutating func loseUnflushed() {
        while let (undo, applied) = self.unflushed.popLast() {
            self.machine.revert(undo)
            self.applied = applied
        }
    }

    private mutating func write(_ write: LogWrite) -> DiskUndo<Machine> {
        let (state, history) = (self.state, self.history)
        var replaced: [LogEntry] = []
        if let state = write.state { self.state = state }
        if let first = write.truncateFrom, first > self.base.index, first <= self.last.index {
            replaced = Array(self.entries.suffix(Int(self.last.index - first + 1)))
            self.entries.removeLast(replaced.count)
            self.history.truncate(from: first)
        }
        for entry in write.entries {
            precondition(entry.index == self.last.index + 1, "entry \(entry.position) cannot follow \(self.last)")
            self.entries.append(entry)
            if entry.kind == .configuration, let replicas = ReplicaSet(payload: entry.payload),
                entry.index > self.history.latest.index
            {
                self.history.append(replicas, at: entry.index)
            }
        }
        return .log(state, replaced: replaced, appended: write.entries.count, history)
    }

    private mutating func install(_ effect: SnapshotEffect) -> DiskUndo<Machine> {
        switch effect {
        case .begin, .discard:
            defer { self.incoming = [] }
            return .incoming(self.incoming)
        case .chunk(_, let offset, let bytes):
            precondition(offset == self.incoming.count, "a chunk of \(offset) follows \(self.incoming.count) bytes")
            self.incoming += bytes
            return .chunk(bytes.count)
        case .finish(let position, let replicas):
            var before = self
            before.writes -= 1  // This write is counted already.
            guard let machine = Machine(snapshot: self.incoming) else {
                preconditionFailure("the snapshot of \(position) does not add up")
            }
            precondition(position.index > self.applied, "the snapshot of \(position) takes back \(self.applied)")
            self.machine = machine
            self.unflushed = []
            self.incoming = []
            self.base = position
            self.entries = []
            self.applied = position.index
            self.history = ReplicaHistory(replicas)
            return .whole(before)
        case .open, .readChunk, .close: return .nothing
        }
    }

    var mark: DiskWatermark { DiskWatermark(writes: self.writes, last: self.last, term: self.state.term) }

    /// What storage writes down at the next start, before anything else.
    mutating func remember(_ watermark: DiskWatermark) {
        self.state.remember(watermark.term)
        self.state.shortfall = Shortfall(
            acknowledged: max(self.state.acknowledged(by: watermark.last), self.state.shortfall?.acknowledged ?? 0))
    }

    func recovered(
        group: GroupID, incarnation: GroupIncarnation, id: ReplicaID, settings: RaftSettings, watermark: DiskWatermark
    ) -> RecoveredReplica {
        var log = RaftLog(base: self.base, tailBytesMax: settings.tailBytesMax)
        for entry in self.entries { log.recover(entry.position, bytes: entry.byteCount) }
        return RecoveredReplica(
            group: group, incarnation: incarnation, id: id, state: self.state, log: log, history: self.history,
            applied: self.applied,
            lost: self.writes < watermark.writes ? self.state.acknowledged(by: watermark.last) : nil)
    }

    /// The entries that `load` asks for.
    func load(_ request: LoadRequest) -> [LogEntry] {
        var entries: [LogEntry] = []
        var bytes = 0
        var index = request.first
        while index <= request.last, let entry = self.entry(at: index) {
            bytes += entry.byteCount
            if bytes > request.bytesMax, !entries.isEmpty { break }
            entries.append(entry)
            index += 1
        }
        return entries
    }
}
