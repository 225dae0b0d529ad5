internal import DequeModule
public import MeshCore

/// What a listener is told.
public enum ListenerItem: Hashable, Sendable {
    case ready(EventPosition)
    /// An event that is not kept has no position.
    case event([UInt8], EventPosition?)
    /// The stream goes on from this position.
    case gap(EventGap, EventPosition)
}

/// Follows one actor for all its listeners on a node, and gives each of them every kept event once and in order.
///
/// *Live* listeners share one position, which the leader's news moves. News that does not continue from there is held
/// until a read has supplied what lies between. Any other listener *waits* for a read that begins after its request.
/// There is one read at a time, and it serves all the listeners whose positions it covers.
public struct EventFollower<Listener: Sendable>: Sendable {
    public enum Input: Sendable {
        /// A new listener. Without a position it begins at the actor's present one.
        case attach(Listener, after: EventPosition?)
        /// A listener that is catching up has room for more.
        case resume(Listener, after: EventPosition)
        case news(EventNews)
        /// The answer to the last `read`. If that fails, the driver ends the follower and its listeners.
        case page(EventPage)
    }

    /// Listeners must get these in order.
    public enum Effect: Sendable {
        /// Register at the leader, and read the kept events after this number.
        case read(after: UInt64?)
        /// For all live listeners.
        case broadcast([ListenerItem])
        /// For waiting listeners. They are live from now on, unless they get a position to `resume` after.
        case tell([Listener], [ListenerItem], resumeAfter: EventPosition?)
    }

    private struct Request: Hashable, Sendable {
        var position: EventPosition?
        var isNew: Bool
    }

    /// Batches in their order. The oldest give way at the limit, and are then read from the rows.
    private struct Backlog: Sendable {
        private(set) var batches: Deque<(batch: EventBatch, readsBefore: Int)> = []
        private var byteCount = 0

        mutating func append(_ batch: EventBatch, readsBefore: Int = 0) {
            while self.byteCount > 1 << 20 { self.removeFirst() }
            self.batches.append((batch, readsBefore))
            self.byteCount += batch.byteCount
        }

        mutating func removeFirst() {
            self.byteCount -= self.batches.removeFirst().batch.byteCount
            if self.batches.isEmpty { self.batches = [] }
        }
    }

    /// A read for one listener begins up to this many events earlier, if that serves others too.
    private static var sharedSpan: UInt64 { 256 }

    private let planted: Planted<PartitionFlaw>
    /// The position of the live listeners. Nil until the first page.
    private var head: EventPosition?
    /// The live listeners may lack something.
    private var needsRead = false
    private var waiting: [(listener: Listener, request: Request)] = []
    private var held = Backlog()
    private var readCount = 0
    /// While a read is in progress: how many listeners waited before it, and the news that was broadcast since.
    private var reading: (waiters: Int, passed: Backlog)?

    public init(planted: Planted<PartitionFlaw> = Planted()) { self.planted = planted }

    public mutating func step(_ input: Input, into effects: inout [Effect]) {
        switch input {
        case .attach(let listener, let position):
            self.waiting.append((listener, Request(position: position, isNew: true)))
        case .resume(let listener, let position):
            self.waiting.append((listener, Request(position: position, isNew: false)))
        case .news(.unregistered): self.needsRead = true
        case .news(.batch(let batch)):
            self.held.append(batch, readsBefore: self.readCount)
            self.releaseHeld(into: &effects)
        case .page(let page):
            guard self.reading != nil else { return }
            self.advanceHead(by: page, into: &effects)
            self.serveWaiting(from: page, into: &effects)
        }
        self.readIfNeeded(into: &effects)
    }

    private mutating func readIfNeeded(into effects: inout [Effect]) {
        let isForHead = self.needsRead || !self.held.batches.isEmpty
        guard self.reading == nil, isForHead || !self.waiting.isEmpty else { return }
        let numbers = self.waiting.compactMap { $0.request.position?.number }
        let start = numbers.first.flatMap { first in
            numbers.filter { $0 <= first && first - $0 < Self.sharedSpan }.min()
        }
        effects.append(.read(after: isForHead ? self.head?.number ?? start : start))
        self.needsRead = false
        self.readCount += 1
        self.reading = (self.waiting.count, Backlog())
    }

    // MARK: Live listeners

    private mutating func releaseHeld(into effects: inout [Effect]) {
        while let batch = self.held.batches.first?.batch, self.broadcast(batch, into: &effects) {
            self.held.removeFirst()
        }
    }

    /// Returns false if the batch does not continue from the head.
    private mutating func broadcast(_ batch: EventBatch, into effects: inout [Effect]) -> Bool {
        guard var head = self.head else { return false }
        if self.planted(.lostEventsSkipped) { head.number = max(head.number, batch.start) }
        guard let items = Self.items(of: batch, after: &head) else { return false }
        if head != self.head { self.reading?.passed.append(batch) }
        self.head = head
        if !items.isEmpty { effects.append(.broadcast(items)) }
        return true
    }

    private mutating func advanceHead(by page: EventPage, into effects: inout [Effect]) {
        let before = self.head ?? page.head
        // Without a gap, the place changes only while the actor has had no event.
        self.head = page.head.at(before.number)
        if let gap = page.discontinuity(after: before) { self.skip(gap, to: page.head, into: &effects) }
        self.releaseHeld(into: &effects)
        _ = self.broadcast(page.batch, into: &effects)
        // News from before the read belongs to this life or to an earlier one.
        while let (batch, readsBefore) = self.held.batches.first {
            let isObsolete = readsBefore < self.readCount && !batch.end.hasLife(of: page.head)
            guard self.broadcast(batch, into: &effects) || isObsolete else { break }
            self.held.removeFirst()
        }
        guard let head = self.head, head.number < page.head.number else { return }
        guard let gap = page.gap(after: head) else {
            self.needsRead = true
            return
        }
        self.skip(gap, to: page.head, into: &effects)
        self.releaseHeld(into: &effects)
    }

    private mutating func skip(_ gap: EventGap, to position: EventPosition, into effects: inout [Effect]) {
        self.head = position
        effects.append(.broadcast([.gap(gap, position)]))
    }

    // MARK: Waiting listeners

    private mutating func serveWaiting(from page: EventPage, into effects: inout [Effect]) {
        guard let (count, passed) = self.reading.take() else { return }
        var requests: [Request] = []
        var listeners: [Request: [Listener]] = [:]
        for (listener, request) in self.waiting.prefix(count) {
            if listeners[request] == nil { requests.append(request) }
            listeners[request, default: []].append(listener)
        }
        var unserved: [(listener: Listener, request: Request)] = []
        for request in requests {
            let (items, position) = Self.answer(to: request, from: page, passed)
            let group = listeners[request] ?? []
            if position == self.head || !items.isEmpty {
                effects.append(.tell(group, items, resumeAfter: position == self.head ? nil : position))
            } else {
                unserved += group.map { ($0, request) }
            }
        }
        self.waiting = unserved + self.waiting.dropFirst(count)
    }

    private static func answer(to request: Request, from page: EventPage, _ passed: Backlog)
        -> (items: [ListenerItem], position: EventPosition)
    {
        let asked = request.position ?? page.head
        var items: [ListenerItem] = request.isNew ? [.ready(asked)] : []
        var position = page.head.at(asked.number)
        if let gap = page.gap(after: asked) {
            position = page.head
            items.append(.gap(gap, position))
        }
        for batch in [page.batch] + passed.batches.map(\.batch) where batch.end.number > position.number {
            let kept = EventBatch(batch.events.filter(\.isKept), end: batch.end)
            items += Self.items(of: kept, after: &position) ?? []
        }
        return (items, position)
    }

    /// Returns what a listener at the position lacks of the batch, and moves the position. Nil if the batch leaves a hole.
    private static func items(of batch: EventBatch, after position: inout EventPosition) -> [ListenerItem]? {
        var number = batch.start
        // Events that are not kept need no life.
        let isUnnumbered = batch.end.number == 0 && (position.number == 0 || !batch.events.isEmpty)
        guard isUnnumbered || batch.end.hasLife(of: position) && number <= position.number else { return nil }
        var items: [ListenerItem] = []
        for event in batch.events {
            guard event.isKept else {
                items.append(.event(event.json, nil))
                continue
            }
            number += 1
            guard number > position.number else { continue }
            position.number = number
            items.append(.event(event.json, position))
        }
        return items
    }
}
