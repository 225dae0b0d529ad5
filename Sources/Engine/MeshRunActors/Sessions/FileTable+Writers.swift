internal import MeshCore
internal import MeshJournal
internal import MeshStore

extension FileTable {
    private static let writersMax = 256
    private static let writersTimer = "writers"

    static func changeWriters(adding new: String? = nil, removing old: String? = nil, in turn: inout ActorTurn)
        throws(MeshError)
    {
        var table = try Self.load(turn)
        guard new != nil || table.writers != nil else { return }
        let now = turn.now
        var writers = (table.writers ?? [:]).filter { $0.key != old && now < $0.value + Self.writerMilliseconds }
        if let new, SystemPath.isSegment(new), writers.count < Self.writersMax {
            // The times are the order of the turns, so no two are equal.
            writers[new] = max(now, (writers.values.max() ?? 0) + 1)
        }
        table.writers = writers.isEmpty ? nil : writers
        table.save(in: &turn)
        guard !writers.isEmpty else { return turn.cancelTimer(Self.writersTimer) }
        turn.setTimer(Self.writersTimer, after: Self.writerMilliseconds, GateActor.Command.expectFiles(run: nil))
    }
}
