internal import MeshCore
internal import MeshMailboxes

/// The check at the end of a run: the committed entries of the ledgers against what their clients were told.
///
/// The entries give the one order that could explain the replies, so linearizability takes no search.
struct LedgerHistory {
    typealias Finding = LedgerWatch.Finding

    /// A request with its place in the order of its ledger. The nth entry has the place 2n, and a request that has
    /// only seen it has 2n + 1.
    private struct Placed {
        var record: LedgerWatch.Record
        var place: Int

        var name: String { "\(self.record.call.request) to \(self.record.call.ledger.path) at place \(self.place)" }
    }

    private let watch: LedgerWatch
    /// The committed entries of each ledger, in order.
    private let chains: [[Int]]
    private let deadLetters: Set<LedgerRequest>
    private let places: [Int: Int]

    init(_ watch: LedgerWatch, heads: [Int], deadLetters: Set<LedgerRequest>) {
        self.watch = watch
        self.chains = heads.map(watch.book.chain)
        self.deadLetters = deadLetters
        let places = self.chains.flatMap { chain in chain.enumerated().map { ($1, 2 * ($0 + 1)) } }
        self.places = Dictionary(uniqueKeysWithValues: places + [(0, 0)])
    }

    /// The requests of all committed entries.
    var committed: [LedgerRequest] { self.chains.joined().map { self.watch.book.entries[$0].request } }

    func check() throws(Finding) {
        let entries = try self.entriesByRequest()
        try self.checkSendsAndTimers(entries)
        let records = self.watch.records.values.sorted { $0.call.request.number < $1.call.request.number }
        for ledger in Ledger.all {
            var placed: [Placed] = []
            for record in records where record.call.ledger == ledger {
                guard let place = try self.place(of: record, entries[record.call.request]) else { continue }
                placed.append(Placed(record: record, place: place))
            }
            try Self.checkRealTime(placed)
            try Self.checkOrderOfReceipt(placed)
        }
    }

    // MARK: Exactly once

    private func entriesByRequest() throws(Finding) -> [LedgerRequest: Int] {
        var found: [LedgerRequest: Int] = [:]
        for number in self.chains.joined() {
            let request = self.watch.book.entries[number].request
            guard self.watch.logged[number] != nil else {
                throw Finding(
                    check: "turns build on committed turns", text: "entry \(number), \(request), is in no log")
            }
            if request.method.appends, let other = found.updateValue(number, forKey: request) {
                throw Finding(check: "a message is applied once", text: "\(request) has entries \(other) and \(number)")
            }
        }
        return found
    }

    private func checkSendsAndTimers(_ entries: [LedgerRequest: Int]) throws(Finding) {
        let book = self.watch.book.entries
        var owed = self.chains.compactMap(\.last).filter { book[$0].alarm != 0 }.map {
            LedgerRequest(.tick, book[$0].alarm)
        }
        for number in self.chains.joined() {
            let request = book[number].request
            if request.method == .relay { owed.append(LedgerRequest(.credit, number)) }
            if request.method == .tick, book[book[number].parent].alarm != request.number {
                throw Finding(check: "a canceled tick has no effect", text: "\(request) has entry \(number)")
            }
        }
        if let lost = owed.first(where: { entries[$0] == nil && !self.deadLetters.contains($0) }) {
            throw Finding(check: "committed sends and timers arrive", text: "\(lost) has no entry")
        }
        let senders = self.watch.ordered.filter { $0.method == .credit }.map(\.number)
        if let sender = senders.filter({ self.places[$0] == nil }).min() {
            throw Finding(check: "sends wait for the commit", text: "entry \(sender) has sent, and is not committed")
        }
    }

    /// Nil for a request that has neither an entry nor a reply.
    private func place(of record: LedgerWatch.Record, _ entry: Int?) throws(Finding) -> Int? {
        let request = record.call.request
        let check = "nothing acknowledged is lost"
        for answer in record.answers where self.places[answer] == nil || request.method.appends && answer != entry {
            throw Finding(check: check, text: "\(request) got entry \(answer), which is not committed")
        }
        if record.call.isSend, record.ended != nil, entry == nil, !self.deadLetters.contains(request) {
            throw Finding(check: check, text: "\(request) has no entry")
        }
        if record.isRefused, !record.isRepeated, let entry {
            throw Finding(check: "a refused message has no effect", text: "\(request) has entry \(entry)")
        }
        if let entry { return self.places[entry] }
        return record.answers.first.flatMap { self.places[$0] }.map { $0 + 1 }
    }

    // MARK: Order

    /// A request comes after every call that was answered before it began. It also comes after the acknowledged
    /// sends of its priority, and a read after those of any priority.
    private static func checkRealTime(_ placed: [Placed]) throws(Finding) {
        var ended = placed.compactMap { item in item.record.ended.map { (at: $0, item: item) } }.sorted {
            $0.at < $1.at
        }[...]
        var latestCall: Placed?
        var latestSends: [Envelope.Priority: Placed] = [:]
        for later in placed.sorted(by: { $0.record.begun < $1.record.begun }) {
            while let (time, earlier) = ended.first, time < later.record.begun {
                ended.removeFirst()
                let call = earlier.record.call
                if call.isSend {
                    if earlier.place > latestSends[call.priority]?.place ?? 0 { latestSends[call.priority] = earlier }
                } else if earlier.place > latestCall?.place ?? 0 {
                    latestCall = earlier
                }
            }
            if let latestCall, latestCall.place > later.place {
                throw Finding(check: "linearizability", text: "\(later.name) began after \(latestCall.name) had ended")
            }
            let call = later.record.call
            for priority in call.isRead ? Envelope.Priority.allCases : [call.priority] {
                guard let send = latestSends[priority], send.place > later.place else { continue }
                throw Finding(
                    check: call.isRead ? "a read sees acknowledged sends" : "a sender's order holds",
                    text: "\(later.name) began after \(send.name) was acknowledged")
            }
        }
    }

    /// A sender need not wait for its answers: messages that were tried once keep the order in which a leader got them.
    private static func checkOrderOfReceipt(_ placed: [Placed]) throws(Finding) {
        struct Line: Hashable {
            var host: Int
            var life: UInt32
            var priority: Envelope.Priority
        }
        let received = placed.filter { $0.record.receipts == 1 && !$0.record.call.isRead }.compactMap { item in
            item.record.receipt.map { (receipt: $0, item: item) }
        }
        var latest: [Line: Placed] = [:]
        for (receipt, later) in received.sorted(by: { $0.receipt.number < $1.receipt.number }) {
            let line = Line(host: receipt.host, life: receipt.life, priority: later.record.call.priority)
            guard let earlier = latest.updateValue(later, forKey: line), earlier.place > later.place else { continue }
            throw Finding(check: "a sender's order holds", text: "\(later.name) has overtaken \(earlier.name)")
        }
    }
}
