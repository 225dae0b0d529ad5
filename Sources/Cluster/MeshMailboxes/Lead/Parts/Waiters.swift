public import MeshCore

/// Who asked, as the driver knows it: a request of this node, or of another one.
public struct Requester: Hashable, Sendable {
    /// Nil for this node.
    public var node: NodeID?
    public var number: UInt64

    public init(node: NodeID?, number: UInt64) {
        self.node = node
        self.number = number
    }
}

/// The requesters that wait to hear of messages, and how much is known of each message.
struct Waiters {
    struct Waiter: Hashable, Sendable {
        var requester: Requester
        var wantsOutcome: Bool
        var until: Instant
        /// He brought another message under the same idempotency key.
        var isRepetition = false
    }

    /// An object, so that it changes where it is: two or three times for each message.
    private final class Entry {
        let path: ActorPath
        /// Nearly always the only one.
        private var first: Waiter?
        private var others: [Waiter] = []
        var accepted: MeshError.Accepted
        var wasSeen = false

        init(_ waiter: Waiter, at path: ActorPath, accepted: MeshError.Accepted) {
            self.path = path
            self.first = waiter
            self.accepted = accepted
        }

        var count: Int { (self.first == nil ? 0 : 1) + self.others.count }

        var all: [Waiter] { (self.first.map { [$0] } ?? []) + self.others }

        func tell(_ body: (Requester) -> Void) {
            if let first = self.first { body(first.requester) }
            for waiter in self.others { body(waiter.requester) }
        }

        func add(_ waiter: Waiter) { self.others.append(waiter) }

        func keep(where isKept: (Waiter) -> Bool) {
            if let first = self.first, !isKept(first) { self.first = nil }
            if !self.others.isEmpty { self.others.removeAll { !isKept($0) } }
        }
    }

    private var entries: [MessageID: Entry] = [:]
    private var deadlines = DeadlineQueue<MessageID>()
    private(set) var count = 0

    var nextDue: Instant? { self.deadlines.nextDue }

    func count(of id: MessageID) -> Int { self.entries[id]?.count ?? 0 }
    func path(of id: MessageID) -> ActorPath? { self.entries[id]?.path }
    /// Whether the message is known to be in the log, or may be.
    func accepted(_ id: MessageID) -> MeshError.Accepted? { self.entries[id]?.accepted }

    mutating func add(_ waiter: Waiter, for id: MessageID, at path: ActorPath, accepted: MeshError.Accepted) {
        if let entry = self.entries[id] {
            // Asked twice by one and the same: one answer is enough.
            guard !entry.all.contains(where: { $0.requester == waiter.requester }) else { return }
            entry.add(waiter)
        } else {
            self.entries[id] = Entry(waiter, at: path, accepted: accepted)
        }
        self.count += 1
        self.note(waiter.until, for: id)
    }

    /// Most requests are answered long before their deadline; now and then only the living are kept.
    private mutating func note(_ until: Instant, for id: MessageID) {
        self.deadlines.add(id, due: until)
        guard self.deadlines.count > 1_024 + 4 * self.count else { return }
        self.deadlines = DeadlineQueue()
        for id in self.entries.keys.sorted() {
            for waiter in self.entries[id]?.all ?? [] { self.deadlines.add(id, due: waiter.until) }
        }
    }

    /// The message is under way to the log, or in it.
    func note(_ accepted: MeshError.Accepted, of id: MessageID) { self.entries[id]?.accepted = accepted }

    /// A worker has got the message before the log.
    func noteSeen(_ id: MessageID) {
        guard let entry = self.entries[id] else { return }
        (entry.wasSeen, entry.accepted) = (true, .unknown)
    }

    func wasSeen(_ id: MessageID) -> Bool { self.entries[id]?.wasSeen == true }

    /// The message is in the log: all are to be told, and those who asked for nothing else do not wait any longer.
    mutating func accept(_ id: MessageID, tell: (Requester) -> Void) {
        guard let entry = self.entries[id] else { return }
        entry.tell(tell)
        self.keep(id, entry) { $0.wantsOutcome }
        entry.accepted = .yes
    }

    /// Only those of its waiters, and the entry only if there are any.
    private mutating func keep(_ id: MessageID, _ entry: Entry, where isKept: (Waiter) -> Bool) {
        let before = entry.count
        entry.keep(where: isKept)
        let after = entry.count
        self.count -= before - after
        if after == 0 { self.entries[id] = nil }
    }

    /// Nothing more will come of the message: all are to be told.
    mutating func finish(_ id: MessageID) -> [Waiter] {
        guard let entry = self.entries.removeValue(forKey: id) else { return [] }
        self.count -= entry.count
        return entry.all
    }

    /// The message is a repetition of another: its requesters wait for that one.
    mutating func redirect(_ id: MessageID, to original: MessageID, at path: ActorPath) {
        guard id != original else { return }
        for var waiter in self.finish(id) {
            waiter.isRepetition = true
            self.add(waiter, for: original, at: path, accepted: .yes)
        }
    }

    /// Those who were redirected to the message wait for it no longer.
    mutating func takeRepetitions(of id: MessageID) -> [Waiter] {
        guard let entry = self.entries[id] else { return [] }
        defer { self.keep(id, entry) { !$0.isRepetition } }
        return entry.all.filter(\.isRepetition)
    }

    /// Requesters whose timeout has ended, with the message they asked about.
    mutating func expire(at now: Instant) -> [(id: MessageID, path: ActorPath, Requester, MeshError.Accepted)] {
        var expired: [(id: MessageID, path: ActorPath, Requester, MeshError.Accepted)] = []
        while let id = self.deadlines.popDue(at: now) {
            guard let entry = self.entries[id] else { continue }
            for waiter in entry.all where waiter.until <= now {
                expired.append((id, entry.path, waiter.requester, entry.accepted))
            }
            self.keep(id, entry) { $0.until > now }
        }
        return expired
    }

    /// Messages of an actor that are in the log and whose outcome somebody waits for, in a fixed order.
    func accepted(at path: ActorPath) -> [MessageID] {
        self.entries.filter { $0.value.path == path && $0.value.accepted == .yes }.keys.sorted()
    }

    /// All messages somebody waits for, in a fixed order.
    var messages: [MessageID] { self.entries.keys.sorted() }
}
