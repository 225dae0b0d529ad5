internal import MeshCore
internal import MeshRaft

extension TimerID {
    /// Is due when an actor's saved values expire. It is only among the `dues`, and no actor's timer has an empty name.
    static let savedExpiry = TimerID.named("")
}

// The pieces of migrations: those that wait for their last turn, and the values that the latest one has replaced.
extension PartitionState {
    /// Replaces the changes that name pieces with what those hold. Returns nil if a piece is missing or damaged.
    func unpacking(_ changes: [StateChange], of path: ActorPath) -> [StateChange]? {
        func decode(_ count: UInt8, _ key: (UInt8, ActorPath) -> [UInt8]) -> (changes: [StateChange], rest: [UInt8])? {
            let pieces = (0..<count).compactMap { self.buffer[key($0, path)] }
            return pieces.count == Int(count) ? try? Migration.decode(Array(pieces.joined())) : nil
        }
        var unpacked: [StateChange] = []
        for change in changes {
            switch LifeChange(change) {
            case .migrate(let count):
                guard let (values, replaced) = decode(count, PartitionKeys.stagedPiece) else { return nil }
                unpacked += values + [LifeChange.save(replaced).change]
            case .restore(let count):
                guard let values = decode(count, PartitionKeys.savedPiece)?.changes else { return nil }
                unpacked += values
            default: unpacked.append(change)
            }
        }
        return unpacked
    }

    mutating func stage(_ piece: [UInt8], as number: UInt8, of path: ActorPath) {
        var index = self.pieceIndex(of: path)
        index.staged = max(index.staged, number &+ 1)
        self.buffer.put(PartitionKeys.stagedPiece(number, of: path), piece)
        self.store(index, of: path)
    }

    /// Without any value, those of the migration before it stay.
    mutating func save(_ values: [UInt8], of path: ActorPath, entry: inout AppliedEntry) {
        guard values != Migration.encode([]) else { return self.dropStaged(of: path) }
        self.dropPieces(of: path)
        let pieces = Migration.pieces(of: values)
        for (number, piece) in zip(UInt8.min..., pieces) {
            self.buffer.put(PartitionKeys.savedPiece(number, of: path), piece)
        }
        var index = PieceIndex()
        (index.saved, index.expires) = (UInt8(pieces.count), entry.wallClock &+ self.rules.savedRetention)
        self.store(index, of: path)
        self.buffer.put(
            PartitionKeys.due(index.expires, path, .savedExpiry),
            DueRecord(occurrence: index.expires, schedule: "").encoded())
        entry.armed.append(ArmedTimer(path: path, timer: .savedExpiry, due: index.expires, occurrence: index.expires))
    }

    /// Staged pieces stay, since another migration may be in progress.
    mutating func expireSaved(_ fired: TimerFired) -> TimerOutcome {
        var index = self.pieceIndex(of: fired.path)
        guard index.saved > 0, index.expires == fired.occurrence else { return .gone }
        self.dropSaved(&index, of: fired.path)
        self.store(index, of: fired.path)
        return .fired
    }

    mutating func dropPieces(of path: ActorPath) {
        var index = self.pieceIndex(of: path)
        guard index != PieceIndex() else { return }
        self.dropStaged(of: path)
        self.dropSaved(&index, of: path)
        self.store(PieceIndex(), of: path)
    }

    private mutating func dropStaged(of path: ActorPath) {
        var index = self.pieceIndex(of: path)
        guard index.staged > 0 else { return }
        for number in 0..<index.staged { self.buffer.delete(PartitionKeys.stagedPiece(number, of: path)) }
        index.staged = 0
        self.store(index, of: path)
    }

    private mutating func dropSaved(_ index: inout PieceIndex, of path: ActorPath) {
        guard index.saved > 0 else { return }
        for number in 0..<index.saved { self.buffer.delete(PartitionKeys.savedPiece(number, of: path)) }
        self.buffer.delete(PartitionKeys.due(index.expires, path, .savedExpiry))
        (index.saved, index.expires) = (0, 0)
    }

    private func pieceIndex(of path: ActorPath) -> PieceIndex {
        self.buffer.record(PartitionKeys.pieceIndex(of: path)) ?? PieceIndex()
    }

    private mutating func store(_ index: PieceIndex, of path: ActorPath) {
        let key = PartitionKeys.pieceIndex(of: path)
        if index == PieceIndex() { self.buffer.delete(key) } else { self.buffer.put(key, index.encoded()) }
    }
}
