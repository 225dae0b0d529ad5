internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// The turns of one process that wait for a page of rows.
struct ReadingTurns: Sendable {
    struct Turn: Sendable {
        var read: TurnRead
        /// The entries whose rows it must get.
        var expected: [Int]
        var end: Residences.Input
    }

    var lastNumber: UInt64 = 0
    var turns: [Residences.Key: Turn] = [:]
}

/// A ledger has a row for each of its latest entries. The state on which a turn begins therefore says which rows the
/// turn must read: one that is missing was committed, and any other is of a discarded turn or was deleted.
extension ClusterSimulation {
    private static let table = "entries"
    private static let rowCount = 3

    private static func key(of entry: Int) -> RowKey { RowKey([.integer(Int64(entry))]) }

    /// The newest first. A read-only method may migrate the state, but not write a row, so a migration has none.
    private func entriesWithRows(_ count: Int, in state: ActorState) -> [Int] {
        let (head, entries) = (state[Ledger.headKey].flatMap { Int(digits: $0) } ?? 0, self.ledgers.book.entries)
        let chain = sequence(first: head) { entries[$0].parent }.lazy.prefix { $0 != 0 }
        return Array(chain.filter { entries[$0].request.method != .peek }.prefix(count))
    }

    func writeRows(of end: inout Residences.TurnEnd, _ state: ActorState) {
        let entries = self.entriesWithRows(Self.rowCount + 1, in: state)
        guard case .report(.finished(var result)) = end, let newest = entries.first,
            result.changes.contains(where: { $0.value == newest.digits })
        else { return }
        result.changes.append(StateChange(table: Self.table, key: Self.key(of: newest), value: newest.digits))
        for old in entries.dropFirst(Self.rowCount) {
            result.changes.append(StateChange(table: Self.table, key: Self.key(of: old), value: nil))
        }
        end = .report(.finished(result))
    }

    mutating func readRows(
        on state: ActorState, then end: Residences.Input, _ key: Residences.Key, _ process: ClusterProcess,
        within longest: Duration
    ) {
        var expected = self.entriesWithRows(Self.rowCount, in: state)
        let subject: TurnRead.Subject
        if let newest = expected.first, self.random.below(4) == 0 {
            (subject, expected) = (.row(table: Self.table, key: Self.key(of: newest).encoded()), [newest])
        } else {
            subject = .rows(table: Self.table, RowKey.all(isReversed: true), limit: 2 * Self.rowCount)
        }
        process.readingTurns.lastNumber += 1
        let read = TurnRead(number: process.readingTurns.lastNumber, subject)
        process.readingTurns.turns[key] = ReadingTurns.Turn(read: read, expected: expected, end: end)
        self.later([.read(read)], key, process, within: longest)
    }

    mutating func take(_ page: TurnRead.Page, _ key: Residences.Key, _ process: ClusterProcess) {
        let turn = process.readingTurns.turns.removeValue(forKey: key)
        let found = page.entries.compactMap { Int(digits: $0.value) }
        self.narrate(process.place, key.group, "\(key.path) reads the rows \(found)")
        guard let turn, turn.read.number == page.number, turn.expected == found else {
            return self.partitions.report(
                "a read sees exactly the earlier turns' rows", at: self.now, host: process.place,
                "\(key.path) got \(found) instead of \(turn?.expected ?? [])")
        }
        self.later([turn.end], key, process, within: .milliseconds(1))
    }
}
