internal import MeshCore
internal import MeshMailboxes

/// What the ledgers emit, and the check of what their listeners and callers were told.
///
/// An entry of the `LedgerBook` determines its events, so the committed entries give the events that everybody must see.
struct ListenerModel {
    typealias Finding = LedgerWatch.Finding

    static let keptMax: UInt32 = 24
    private static let check = "listeners see the committed events"

    private let ledger: Ledger
    private var events: [[UInt8]] = []
    /// For each committed entry, the number of kept events up to its end.
    private var counts = [0: UInt64(0)]

    init(of ledger: Ledger, head: Int, in book: LedgerBook) {
        self.ledger = ledger
        for entry in book.chain(to: head) {
            self.events += Self.kept(by: entry, in: book)
            self.counts[entry] = UInt64(self.events.count)
        }
    }

    /// A migration is a read, and may keep none.
    private static func kept(by entry: Int, in book: LedgerBook) -> [[UInt8]] {
        book.entries[entry].request.method == .peek ? [] : (0..<entry % 3).map { (10 * entry + $0).digits }
    }

    /// Adds the events of a turn. One that is not kept names the entry of the turn's reply.
    static func emit(in end: inout TurnReport.End, book: LedgerBook) {
        guard case .finished(var result) = end, let entry = Int(digits: result.reply) else { return }
        var events =
            result.changes.isEmpty ? [] : self.kept(by: entry, in: book).map { ActorEvent(json: $0, isKept: true) }
        if entry.isMultiple(of: 2) { events.append(ActorEvent(json: result.reply, isKept: false)) }
        result.changes += events.map { StateChange($0, keeping: Self.keptMax) }
        end = .finished(result)
    }

    func check(replyOf entry: Int, at position: EventPosition) throws(Finding) {
        guard self.counts[entry] != position.number else { return }
        throw Finding(
            check: "a reply has the position of its turn",
            text: "entry \(entry) of \(self.ledger.path) came with \(position.number), not \(self.counts[entry] ?? 0)")
    }

    /// - Parameter items: all that one listener has got, over all its connections.
    func check(_ items: [ListenerItem]) throws(Finding) {
        var number: UInt64?
        for item in items {
            let before = number
            let isRight: Bool
            switch item {
            case .ready(let position):
                number = position.number
                isRight = before ?? position.number == position.number
            case .event(let json, let position?):
                number = position.number
                isRight =
                    before == position.number - 1 && self.events.dropFirst(Int(position.number) - 1).first == json
            case .event(let json, nil):
                // It comes from a committed turn, and not ahead of that turn's kept events.
                isRight = Int(digits: json).flatMap { self.counts[$0] }.map { $0 <= before ?? 0 } ?? false
            case .gap(let gap, let position):
                number = position.number
                isRight = gap == .trimmed && position.number > (before ?? 0) + UInt64(Self.keptMax)
            }
            guard !isRight else { continue }
            throw Finding(
                check: Self.check, text: "a listener of \(self.ledger.path) at \(before ?? 0) has got \(item)")
        }
        guard number != UInt64(self.events.count) else { return }
        throw Finding(
            check: "listeners catch up",
            text: "a listener of \(self.ledger.path) stays at \(number ?? 0) of \(self.events.count) events")
    }
}
