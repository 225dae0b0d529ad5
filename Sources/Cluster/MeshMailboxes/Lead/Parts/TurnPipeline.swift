internal import DequeModule
internal import MeshCore

/// The turns of one activation that were ordered and have not ended, oldest first.
///
/// Only the turns of methods are ever ordered behind another. Their ends are taken in order, however they arrive.
struct TurnPipeline: Sendable {
    struct Running: Sendable {
        var source: TurnSource
        let number: UInt64
        let basis: TurnOrder.Basis
        let isMethod: Bool
        let orderedAt: Instant
        var messageTry: MessageTry?
        var end: TurnReport.End?
        /// Its message is on its way into the mailbox, and its end waits for that.
        var isStoring = false
        /// They wait until the turns before it are applied.
        var reads: [TurnRead] = []
    }

    private var turns: Deque<Running> = []
    /// How many turns may be ordered at once. It grows only while turns are quick, so that little waits behind a slow one.
    private(set) var window = 1

    var isEmpty: Bool { self.turns.isEmpty }
    var count: Int { self.turns.count }
    var first: Running? { self.turns.first }
    var last: Running? { self.turns.last }
    /// The turn that the host should be working on.
    var awaited: Running? { self.turns.first { $0.end == nil } }
    /// A call is running that the log knows nothing of.
    var hasUnstored: Bool { self.turns.contains { $0.unstored != nil } }
    var allowsAnother: Bool { self.turns.count < self.window && self.turns.last?.isMethod != false }

    mutating func add(_ turn: Running) { self.turns.append(turn) }

    func awaits(_ number: UInt64) -> Bool { self.turns.contains { $0.number == number && $0.end == nil } }

    /// Returns false for a report that is about no running turn, or that repeats one.
    mutating func note(_ report: TurnReport) -> Bool {
        guard let place = self.turns.firstIndex(where: { $0.number == report.number }), self.turns[place].end == nil
        else { return false }
        self.turns[place].end = report.end
        return true
    }

    /// Ignores a repeat, and the read of a turn that is not running.
    mutating func hold(_ read: TurnRead, of order: UInt64) {
        guard let place = self.turns.firstIndex(where: { $0.number == order }), self.turns[place].end == nil,
            self.turns[place].reads.count < TurnRead.openMax, !self.turns[place].reads.contains(read)
        else { return }
        self.turns[place].reads.append(read)
    }

    /// Returns the reads of the oldest turn. Nil if it has none.
    mutating func takeReads() -> (order: UInt64, reads: [TurnRead])? {
        guard !self.turns.isEmpty, !self.turns[0].reads.isEmpty else { return nil }
        return (self.turns[0].number, exchange(&self.turns[0].reads, with: []))
    }

    mutating func removeFirst() { self.turns.removeFirst() }

    mutating func removeAll() -> Deque<Running> {
        defer { self = TurnPipeline() }
        return self.turns
    }

    mutating func shrink() { if self.turns.isEmpty { self.turns = [] } }

    mutating func resize(afterQuickTurn isQuick: Bool, upTo limit: Int) {
        self.window = isQuick ? min(2 * self.window, limit) : 1
    }

    /// Returns the calls that have to be proposed now.
    mutating func beginStoring() -> [Arrival] {
        self.turns.indices.compactMap { place in
            guard let arrival = self.turns[place].unstored else { return nil }
            self.turns[place].isStoring = true
            return arrival
        }
    }

    func isStoring(_ arrival: Arrival) -> Bool { self.place(of: arrival) != nil }

    mutating func stored(_ arrival: Arrival, as message: MailboxTail.Waiting) {
        guard let place = self.place(of: arrival) else { return }
        self.turns[place].source = .waiting(message)
        self.turns[place].isStoring = false
    }

    private func place(of arrival: Arrival) -> Int? {
        self.turns.firstIndex {
            if case .arrival(let own) = $0.source { $0.isStoring && own === arrival } else { false }
        }
    }
}

extension TurnPipeline.Running {
    var unstored: Arrival? { if case .arrival(let arrival) = self.source, !self.isStoring { arrival } else { nil } }
}
