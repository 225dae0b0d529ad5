internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// Every turn that has appended to a ledger in any program, whether it was committed or not.
///
/// An entry names the entry that it was built on, and a reply names an entry. The committed head of a ledger therefore
/// gives the order of all its turns, and the place of every reply among them.
struct LedgerBook: Sendable {
    struct Entry: Sendable {
        var parent: Int
        var request: LedgerRequest
        /// The entry that has set the timer, or 0 if none is set.
        var alarm: Int
        var schema: UInt64
        /// The term of the leader that ordered the turn.
        var orderedIn: UInt64
    }

    private static let timer = "alarm"
    /// Stored states need a migration this often.
    private static let schemaMilliseconds: UInt64 = 1_500

    /// Entry 0 is the empty state.
    private(set) var entries = [Entry(parent: 0, request: LedgerRequest(.append, 0), alarm: 0, schema: 0, orderedIn: 0)]

    /// The entries from the first to `head`.
    func chain(to head: Int) -> [Int] {
        sequence(first: head) { self.entries[$0].parent }.prefix { $0 != 0 }.reversed()
    }

    /// The handler of all ledgers.
    mutating func turn(
        _ order: TurnOrder, of ledger: Ledger, _ state: inout ActorState, wall: UInt64, random: inout RandomSource
    ) -> TurnReport.End {
        let head = state[Ledger.headKey].flatMap { Int(digits: $0) } ?? 0
        var result = TurnResult(reply: head.digits, keys: state.count)
        // Another ledger has given up a credit.
        guard order.envelope.kind != .failure, let request = LedgerRequest(order.envelope.message.body) else {
            return .finished(result)
        }
        let number = self.entries.count
        var entry = Entry(
            parent: head, request: request, alarm: self.entries[head].alarm, schema: wall / Self.schemaMilliseconds,
            orderedIn: order.activation.term)
        switch request.method {
        case .append, .plain, .credit: break
        case .relay:
            let credit = Message(id: MessageID(using: &random), body: LedgerRequest(.credit, number).body)
            result.letters = [Letter(ledger.next.path, Envelope(credit))]
        case .arm:
            entry.alarm = number
            let (due, tick) = (wall + UInt64(random.below(8)), LedgerRequest(.tick, number))
            result.timers = [.set(name: Self.timer, due: due, schedule: "", body: tick.body)]
        case .cancel:
            entry.alarm = 0
            result.timers = [.cancel(name: Self.timer)]
        case .tick: entry.alarm = 0
        case .check: return .finished(result)
        case .refuse:
            var error = MeshError(.handlerFailed, "refused, as simulated", accepted: .yes)
            error.cause = HandlerCause(code: "\(head)", details: "", isRefusal: true)
            return .failed(.refusal, error)
        case .peek: if head == 0 || self.entries[head].schema == entry.schema { return .finished(result) }
        }
        self.entries.append(entry)
        state[Ledger.headKey] = number.digits
        (result.reply, result.changes, result.keys) = (number.digits, state.takeChanges(), state.count)
        return .finished(result)
    }
}
