internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// Follows the ledgers' messages through leaders, programs, logs and clients, and checks what can be checked at once.
struct LedgerWatch: Sendable {
    struct Finding: Error {
        var check: String
        var text: String
    }

    /// One client's request, with all its tries and repeats.
    struct Record: Sendable {
        let call: LedgerCall
        let begun: VirtualTime
        /// When it was first answered or acknowledged.
        var ended: VirtualTime?
        /// The entries that its replies have named.
        var answers: [Int] = []
        /// Another operation has used its key.
        var isRepeated = false
        /// Its client was told that it has no effect.
        var isRefused = false
        /// How often it has reached a shard, and the latest of these times.
        var receipts = 0
        var receipt: Receipt?
    }

    struct Receipt: Sendable {
        var host: Int
        var life: UInt32
        var number: Int
    }

    var book = LedgerBook()
    private(set) var records: [LedgerRequest: Record] = [:]
    private(set) var paths: [MethodPath: Int] = [:]
    /// The requests that a leader has sent to a host.
    private(set) var ordered: Set<LedgerRequest> = []
    /// The entries of the book that a committed command contains, each with the term of that command.
    private(set) var logged: [Int: Term] = [0: 0]
    private var requests: [MessageID: LedgerRequest] = [:]
    private var unstored: Set<MessageID> = []
    /// For each request, its turns that have failed in a program, less the attempts that the log has counted.
    private var uncharged: [LedgerRequest: Int] = [:]
    /// The ledgers whose timer has fired since their latest turn that changed it.
    private var ticking: Set<ActorPath> = []
    private var applied: [GroupID: LogIndex] = [:]
    private var receipts = 0

    mutating func count(_ path: MethodPath, _ times: Int = 1) { self.paths[path, default: 0] += times }

    // MARK: Clients

    mutating func began(_ call: LedgerCall, at now: VirtualTime) {
        guard self.records[call.request] != nil else {
            self.records[call.request] = Record(call: call, begun: now)
            return
        }
        self.records[call.request]?.isRepeated = true
        self.count(.keyRepeated)
    }

    /// Every try so far was answered with `accepted: no`.
    func denied(_ call: LedgerCall) throws(Finding) {
        guard !call.isRead, self.ordered.contains(call.request), self.records[call.request]?.isRepeated == false else {
            return
        }
        throw Finding(check: "a seen message is not denied", text: "\(call.request) went to a program")
    }

    mutating func ended(_ call: LedgerCall, _ end: ClusterOperation.End, at now: VirtualTime) throws(Finding) {
        guard case .done(let body) = end else {
            if case .failed = end { self.records[call.request]?.isRefused = true }
            return
        }
        if self.records[call.request]?.ended == nil { self.records[call.request]?.ended = now }
        guard !call.isSend else { return }
        guard let entry = Int(digits: body), self.logged[entry] != nil else {
            let reply = String(decoding: body, as: UTF8.self)
            throw Finding(check: "replies wait for the commit", text: "\(call.request) got entry \(reply)")
        }
        self.records[call.request]?.answers.append(entry)
        if call.isRead { self.count(.read) }
        if call.request.method == .refuse { self.count(.refusal) }
    }

    // MARK: Leaders and programs

    mutating func received(_ letter: Letter, on host: Int, life: UInt32) {
        guard let request = LedgerRequest(letter.envelope.message.body) else { return }
        self.receipts += 1
        self.records[request]?.receipts += 1
        self.records[request]?.receipt = Receipt(host: host, life: life, number: self.receipts)
    }

    mutating func ordered(_ order: TurnOrder) throws(Finding) {
        guard let request = LedgerRequest(order.envelope.message.body) else { return }
        self.ordered.insert(request)
        self.requests[order.envelope.message.id] = request
        if !order.isCommitted, !order.isRead { self.unstored.insert(order.envelope.message.id) }
        if order.basis == .reported { self.count(.turnBeforeCommit) }
        if order.basis == .running, order.isRead { self.count(.readAhead) }
        if request.method == .credit || request.method == .tick, self.logged[request.number] == nil {
            throw Finding(check: "sends wait for the commit", text: "\(request) has reached \(order.path)")
        }
        // A deposed leader cannot know the key.
        if request.method.appends, let entry = self.records[request]?.answers.first, let term = self.logged[entry],
            term <= order.activation.term
        {
            throw Finding(check: "an answered call does not run again", text: "\(request) has entry \(entry)")
        }
    }

    mutating func failed(_ request: LedgerRequest) { self.uncharged[request, default: 0] += 1 }

    // MARK: Logs

    /// - Parameter isCalm: no node and no link fails in this run.
    mutating func applied(_ entries: [LogEntry], of group: GroupID, isCalm: Bool) throws(Finding) {
        for entry in entries where entry.index > self.applied[group] ?? 0 {
            self.applied[group] = entry.index
            guard entry.kind == .command, let batch = try? CommandBatch(decoding: entry.payload) else { continue }
            for command in batch.commands { try self.applied(command, in: entry.term, isCalm: isCalm) }
        }
    }

    private mutating func applied(_ command: PartitionCommand, in term: Term, isCalm: Bool) throws(Finding) {
        switch command {
        case .enqueue(let enqueue):
            try self.checkIsNoRead(enqueue)
            if self.unstored.remove(enqueue.letter.envelope.message.id) != nil { self.count(.callStoredLate) }
        case .enqueueAndTurn(let enqueue, _, let turn):
            try self.checkIsNoRead(enqueue)
            let hasKey = enqueue.letter.envelope.message.idempotency != nil
            self.count(hasKey ? .earlyCallWithKey : enqueue.request != nil ? .earlyCallWithSession : .earlyCall)
            self.unstored.remove(enqueue.letter.envelope.message.id)
            self.applied(turn, in: term)
        case .turn(let turn):
            guard !turn.consumed.isEmpty || !turn.changes.isEmpty else {
                throw Finding(check: "a read adds no entry", text: "\(turn.path) has logged an empty turn")
            }
            self.applied(turn, in: term)
        case .fail(let failure): try self.applied(failure, isCalm: isCalm)
        case .tidy: break
        case .timerFired(let fired): self.ticking.insert(fired.path)
        case .grant, .release, .deliver, .outboxAck, .openSession, .deadLetters: break
        }
    }

    private func checkIsNoRead(_ enqueue: Enqueue) throws(Finding) {
        guard let request = LedgerRequest(enqueue.letter.envelope.message.body), request.method == .peek else { return }
        throw Finding(check: "a read adds no entry", text: "\(request) is in the log")
    }

    private mutating func applied(_ turn: Turn, in term: Term) {
        guard let number = turn.changes.first?.value.flatMap({ Int(digits: $0) }) else { return }
        self.logged[number] = term
        let entry = self.book.entries[number]
        if entry.orderedIn < term { self.count(.turnTakenOver) }
        if entry.request.method == .tick { self.ticking.remove(turn.path) }
        if !turn.timers.isEmpty, self.ticking.remove(turn.path) != nil { self.count(.tickCanceled) }
    }

    private mutating func applied(_ failure: Failure, isCalm: Bool) throws(Finding) {
        let check = "a discarded turn is no attempt"
        // Only lost hosts and leaders use up a message's grants.
        if isCalm, failure.reason.hasPrefix("the message was given to") {
            throw Finding(check: check, text: failure.reason)
        }
        switch failure.disposition {
        case .deadLetter, .keptDeadLetter, .unheardError: self.count(.deadLetter)
        case .expired: self.count(.expiry)
        case .unburied: break
        case .retry:
            self.count(.retry)
            guard let request = self.requests[failure.consumption.id] else { return }
            self.uncharged[request, default: 0] -= 1
            guard self.uncharged[request, default: 0] < 0 else { return }
            throw Finding(check: check, text: "\(request) has more attempts than failed turns")
        }
    }
}
