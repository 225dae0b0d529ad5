/// Which of a repository's issues and pull requests need work, and in which order. Each has one task at most.
struct TicketAgenda {
    /// A change that the record of its ticket does not know yet.
    struct Change {
        var issue: Issue
        /// Its task notes the change, so only that task writes the record. Nil until a pull request has been read.
        var ticket: Int?
        /// The cursor from which a poll would list it again.
        var cursor: Int
        fileprivate var serial: Int
    }

    private static let tasksMax = 16
    /// A further change holds the cursor back instead.
    private static let postponedMax = 1_000

    private(set) var changes: [Int: Change] = [:]
    /// The changed pull requests that could not be read, each with the cursor of its first such change.
    private(set) var postponed: [Int: Int] = [:]
    /// The tickets that must be read again. The serial tells whether one has changed while it was read.
    private(set) var due: [Int: Int] = [:]
    /// The tickets with a run, a comment or a branch to look after.
    var open: Set<Int> = []
    private(set) var running: Set<Int> = []
    /// The ticket whose records are being removed. Its task waits.
    private var expiring: Int?
    private var queue: [Int] = []
    private var queued: Set<Int> = []
    private var serial = 0

    var oldestCursor: Int? { self.changes.values.map(\.cursor).min() }

    func hasWork(on number: Int) -> Bool { self.due[number] != nil || self.open.contains(number) }

    // MARK: The stored record

    /// Takes over what another poller has stored. That may be newer than what a running task has read.
    mutating func adopt(_ record: RepositoryRecord) {
        for number in record.due.union(record.open.intersection(self.running)) { self.markDue(number) }
        self.open.formUnion(record.open)
        self.postponed = record.postponed ?? [:]
    }

    /// The stored cursor stays before each change that is not due yet, so a crash loses none.
    func stored(in record: RepositoryRecord) -> RepositoryRecord {
        var record = record
        record.due = Set(self.due.keys)
        record.open = self.open
        record.postponed = self.postponed.isEmpty ? nil : self.postponed
        record.cursor = [record.cursor, self.oldestCursor].compactMap(\.self).min()
        record.noted.subtract(self.changes.values.map { RepositoryChanges.key(of: $0.issue) })
        return record
    }

    // MARK: Changes

    mutating func add(_ issue: Issue, from cursor: Int) {
        let earlier = self.changes[issue.number]
        self.serial += 1
        self.changes[issue.number] = Change(
            issue: issue, ticket: issue.isPull ? earlier?.ticket : issue.number,
            cursor: min(cursor, earlier?.cursor ?? cursor), serial: self.serial)
    }

    /// Whether it is a changed pull request whose ticket is not known yet.
    func lacksTicket(_ number: Int) -> Bool {
        self.changes[number].map { $0.ticket == nil } ?? (self.postponed[number] != nil)
    }

    /// `ticket` is nil if the pull request belongs to none.
    mutating func assign(pull: Int, to ticket: Int?) {
        guard let ticket else {
            self.changes[pull] = nil
            self.postponed[pull] = nil
            return
        }
        self.changes[pull]?.ticket = ticket
        self.enqueue(ticket)
    }

    mutating func didNote(_ change: Change) {
        self.postponed[change.issue.number] = nil
        if self.changes[change.issue.number]?.serial == change.serial { self.changes[change.issue.number] = nil }
    }

    /// Lets the cursor pass the change of a pull request, which is then stored by its number.
    mutating func postpone(_ number: Int) {
        guard self.postponed[number] != nil || self.postponed.count < Self.postponedMax,
            let change = self.changes.removeValue(forKey: number)
        else { return }
        self.postponed[number] = min(change.cursor, self.postponed[number] ?? .max)
    }

    mutating func markDue(_ number: Int) {
        self.serial += 1
        self.due[number] = self.serial
    }

    mutating func didRead(_ number: Int, serial: Int) {
        if self.due[number] == serial { self.due[number] = nil }
    }

    // MARK: Tasks

    mutating func enqueue(_ number: Int) {
        if self.queued.insert(number).inserted { self.queue.append(number) }
    }

    mutating func enqueueAll() {
        let changed = self.changes.map { $0.value.ticket ?? $0.key } + Array(self.postponed.keys)
        for number in self.open.union(self.due.keys).union(changed).sorted() { self.enqueue(number) }
    }

    /// The number whose task begins now.
    mutating func next() -> Int? {
        guard self.running.count < Self.tasksMax,
            let index = self.queue.firstIndex(where: { !self.running.contains($0) && $0 != self.expiring })
        else { return nil }
        let number = self.queue.remove(at: index)
        self.queued.remove(number)
        self.running.insert(number)
        return number
    }

    mutating func didFinish(_ number: Int) { self.running.remove(number) }

    /// Returns false if the ticket is in use. Otherwise no task of it begins before `didExpire`.
    mutating func beginExpiry(of number: Int) -> Bool {
        guard !self.hasWork(on: number), !self.running.contains(number) else { return false }
        self.expiring = number
        return true
    }

    mutating func didExpire() { self.expiring = nil }

    func isIdle(except late: Set<Int>) -> Bool { self.running.isSubset(of: late) && self.queued.isSubset(of: late) }
}
