internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// The keys of its partition that a run keeps in step with its record.
struct RunKeys {
    /// An open run reports its size each time that it has grown by so much.
    private static let growthBytes = 256 << 10
    /// Orders the runs that one node starts within a millisecond.
    private static let sequence = Atomic<UInt64>(0)

    /// What the turn began with. Nil for a new run.
    let before: RunRecord?
    let isDeleted: Bool
    /// The words of the run, if it has ended in this turn.
    let sketch: WordSketch?

    /// A new run's position in the lists, without its id.
    static func order(at created: UInt64) -> String {
        RunLists.order(at: created, number: Self.sequence.wrappingAdd(1, ordering: .relaxed).newValue)
    }

    /// The record gets the time at which its status has changed.
    func write(of record: inout RunRecord, in turn: inout ActorTurn) {
        guard let order = record.order else { return }
        if self.isDeleted || self.before?.isIndexed(like: record) != true {
            self.writeLists(of: &record, at: order, in: &turn)
        }
        if !self.isDeleted { self.writeSize(of: record, in: &turn) }
    }

    private func writeLists(of record: inout RunRecord, at order: String, in turn: inout ActorTurn) {
        let old = self.before?.indexEntry(of: turn.runID)
        var new = self.isDeleted ? nil : record.indexEntry(of: turn.runID)
        if old?.status != new?.status || old?.end != new?.end {
            record.changed = turn.now
            new?.changed = turn.now
        }
        guard old != new else { return }
        if old == nil || new == nil { turn.write(new.map { _ in [0x31] }, toPartition: IndexPrefix.run + turn.runID) }
        let keys = new.map { RunLists.keys(of: $0, order: order, on: record.shelf) } ?? []
        for key in old.map({ RunLists.keys(of: $0, order: order, on: record.shelf) }) ?? [] where !keys.contains(key) {
            turn.write(nil, toPartition: key)
        }
        guard let value = new.map({ JSON.encode($0) }) else { return }
        for key in keys { turn.write(RunLists.value(value, at: key, sketch: self.sketch), toPartition: key) }
    }

    private func writeSize(of record: RunRecord, in turn: inout ActorTurn) {
        guard let bytes = record.summary?.bytes else { return }
        let hasEnded = record.open == nil && (self.before == nil || self.before?.open != nil)
        guard hasEnded || bytes / Self.growthBytes > (self.before?.summary?.bytes ?? 0) / Self.growthBytes else {
            return
        }
        let size = RunSize(agent: record.agent, namespace: record.tags?.namespace, journalBytes: bytes)
        turn.write(size.stored, toPartition: IndexPrefix.run + turn.runID)
    }
}
