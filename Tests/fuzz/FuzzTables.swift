import MeshAPI
import MeshCore
import MeshMailboxes
import MeshRaft

@testable import MeshRuntime
@testable import MeshWorkers

/// The keys of rows, a worker's writes and reads of tables, and an actor's records in an import.
@Sendable func fuzzTables(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    switch input.byte() % 8 {
    case 0: orderedKeys(input.lines(2))
    case 1: storedKey(input.rest())
    case 2: _ = writtenRows(inAnswer: input.rest())
    case 3, 4, 5: readRows(input.lines(2))
    default: importedActor(input.rest())
    }
}

private let code = ActorCode([
    "path": "/orders/{id}", "methods": [],
    "tables": [
        ["name": "i", "key": "integer"], ["name": "s", "key": "string"], ["name": "p", "key": ["string", "integer"]],
    ],
])

private func key(_ json: [UInt8]) -> RowKey? { try? RowKey(json: JSON.decode(JSONValue.self, from: json)) }

/// The bytes of keys sort as their parts do.
private func orderedKeys(_ lines: [[UInt8]]) {
    let keys = lines.compactMap(key)
    for key in keys {
        require((try? RowKey(decoding: key.encoded())) == key, "\(key) came back from its bytes as another")
        require((try? RowKey(json: key.json)) == key, "\(key) came back from its JSON as another")
        require(RowKey.all(isReversed: false).contains(key.encoded()), "no list has \(key)")
    }
    guard keys.count == 2 else { return }
    let (first, second) = (keys[0], keys[1])
    let isBefore = first.parts.lexicographicallyPrecedes(second.parts) {
        switch ($0, $1) {
        case (.integer(let left), .integer(let right)): left < right
        case (.text(let left), .text(let right)): left.lexicographicallyPrecedes(right)
        case (.integer, .text): true
        case (.text, .integer): false
        }
    }
    require(first.encoded().lexicographicallyPrecedes(second.encoded()) == isBefore, "\(keys) are in another order")
    require(
        first.extensions().contains(second.encoded()) == second.parts.starts(with: first.parts),
        "the prefix \(first) is wrong about \(second)")
}

private func storedKey(_ bytes: [UInt8]) {
    _ = try? TimerID(decoding: bytes)
    guard let key = try? RowKey(decoding: bytes) else { return }
    require(key.encoded() == bytes, "\(key) has two encodings")
    _ = key.json
}

private func writtenRows(inAnswer frame: [UInt8]) -> [StateChange] {
    let answer = try? WorkerAnswer(ScannedFrame(frame), to: MessageID(high: 0, low: 1))
    let changes = (try? answer?.rowChanges(in: code)) ?? []
    require(Set(changes.map(\.key)).count == changes.count, "a turn writes a row twice")
    for case let value? in changes.map(\.value) { require(isJSON(value), "a stored row would not be JSON") }
    return changes
}

/// A `read` frame, and the list of writes that has filled the tables. The answer is the same for any size of page.
private func readRows(_ lines: [[UInt8]]) {
    guard let read = try? WorkerRead(ScannedFrame(lines[0]), number: 1, in: code) else { return }
    let writes = (try? RowWrite.list(lines[1], of: "'rows'", in: code)) ?? []
    func answer(inPagesOf size: Int) -> [UInt8] {
        var read = read
        for _ in 0...writes.count {
            if let frame = read.take(page(for: read.subject, of: writes, size: size)) { return frame }
        }
        fatalError("a read does not end")
    }
    let answers = [answer(inPagesOf: .max), answer(inPagesOf: 1)]
    require(answers.allSatisfy(isOneLineOfJSON), "the answer to a read is not one line of JSON")
    let keys = answers.map { frame in
        let rows = jsonMembers(of: frame)?["rows"].map { Array(frame[$0]) } ?? []
        return (jsonElements(of: rows) ?? []).map { Array(rows[$0]) }
    }
    require(keys[0].starts(with: keys[1]), "smaller pages give other rows")
    require(keys[0] == keys[1] || jsonMembers(of: answers[1])?["more"] != nil, "a list ends early")
}

/// What a leader answers.
private func page(for subject: TurnRead.Subject, of writes: [RowWrite], size: Int) -> TurnRead.Page {
    func entries(of table: String) -> [StorageEntry] {
        writes.filter { $0.table == table }
            .compactMap { write in write.stored.map { StorageEntry(key: write.key.encoded(), value: $0) } }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }
    switch subject {
    case .row(let table, let key):
        return TurnRead.Page(number: 1, entries: entries(of: table).filter { $0.key == key }, isCut: false)
    case .rows(let table, let range, let limit):
        let within = entries(of: table).filter { range.contains($0.key) }
        let wanted = (range.isReversed ? within.reversed() : within).prefix(limit)
        return TurnRead.Page(number: 1, entries: Array(wanted.prefix(size)), isCut: wanted.count > size)
    default: return TurnRead.Page(number: 1, entries: [], isCut: false)
    }
}

/// What is accepted goes into a turn, which every replica must be able to read.
private func importedActor(_ json: [UInt8]) {
    guard let piece = try? ImportPiece(json, zones: TimeZones { _ in nil }) else { return }
    var result = TurnResult(changes: piece.changes)
    result.timers = piece.timers
    let activation = ActivationID(term: 1, number: 1)
    let frame = HostFrame.report(TurnReport(activation, number: 1, .finished(result)))
    let again = try? HostFrame.decode(frame.encoded(of: Partition(index: 0)))
    require(again?.1 == frame, "the records of an import cannot be read again")
}
