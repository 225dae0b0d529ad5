internal import DequeModule
internal import Synchronization

/// What happened on a node, kept for a while: readers come with the id of the last event they saw and go on behind it.
///
/// A reader holds no queue here, only its place: one that is slow costs nothing, and learns from the next page what it
/// missed. Each kind has shelves of its own, so that a flood of log lines does not push out who died.
public final class EventJournal: Sendable {
    public struct Limits: Sendable {
        public var countMax: Int
        public var bytesMax: Int

        public init(countMax: Int, bytesMax: Int) {
            self.countMax = countMax
            self.bytesMax = bytesMax
        }

        public static let standard: [EventKind: Limits] = [
            .membership: Limits(countMax: 1024, bytesMax: 1 << 20),
            .definitions: Limits(countMax: 1024, bytesMax: 256 << 10),
            .user: Limits(countMax: 1024, bytesMax: 1 << 20),
            .logs: Limits(countMax: 4096, bytesMax: 1 << 20),
        ]
    }

    /// Events that a reader asked for and will not get.
    public struct Gap: Hashable, Sendable {
        /// The names are those of the API.
        public enum Reason: String, Sendable, CaseIterable {
            /// They gave way to younger ones.
            case dropped
            /// The id is of another boot of the node, whose events went with it.
            case restarted
            /// The id is of no event that there was.
            case unknown
        }

        public var after: EventID
        public var reason: Reason

        public init(after: EventID, reason: Reason) {
            self.after = after
            self.reason = reason
        }
    }

    public struct Page: Sendable {
        /// What is missing before the first event.
        public var gap: Gap?
        public var events: [NodeEvent]
        /// Where to go on.
        public var end: EventID

        public init(gap: Gap?, events: [NodeEvent], end: EventID) {
            self.gap = gap
            self.events = events
            self.end = end
        }

        /// After what the reader is when it has heard of the gap and of nothing else.
        public var begin: EventID {
            self.events.first.map { EventID(boot: $0.id.boot, sequence: $0.id.sequence - 1) } ?? self.end
        }
    }

    fileprivate struct Entry: Sendable {
        var sequence: UInt64
        var wallClock: UInt64
        var content: NodeEvent.Content
        var byteCount: Int
    }

    fileprivate struct Shelf: Sendable {
        var limits: Limits
        var entries: Deque<Entry> = []
        var byteCount = 0
        /// The youngest that gave way.
        var dropped: UInt64 = 0
    }

    fileprivate struct State: Sendable {
        var boot: UInt64
        var last: UInt64 = 0
        /// In the order of `EventKind.allCases`.
        var shelves: [Shelf]
        var readers: [Int: AsyncStream<Void>.Continuation] = [:]
        var nextReader = 0
        var isClosed = false
    }

    /// A page is what one write carries.
    private static let pageBytesMax = 64 << 10

    private let wallClock: @Sendable () -> UInt64
    private let state: Mutex<State>

    public init(
        boot: UInt64 = 0, limits: [EventKind: Limits] = Limits.standard,
        wallClock: @escaping @Sendable () -> UInt64 = systemWallClock
    ) {
        self.wallClock = wallClock
        let shelves = EventKind.allCases.map { Shelf(limits: limits[$0] ?? Limits(countMax: 1024, bytesMax: 1 << 20)) }
        self.state = Mutex(State(boot: boot, shelves: shelves))
    }

    /// The boot becomes known a moment after the first line is logged, and before anybody can read.
    public func begin(boot: UInt64) { self.state.withLock { $0.boot = boot } }

    /// Returns when it happened, in milliseconds since 1970.
    @discardableResult
    public func publish(_ content: NodeEvent.Content) -> UInt64 {
        let content = content.bounded
        let now = self.now
        let readers = self.state.withLock { state in
            state.last += 1
            let entry = Entry(
                sequence: state.last, wallClock: now, content: content, byteCount: content.byteCount)
            state.shelves[content.kind.shelf].add(entry)
            return Array(state.readers.values)
        }
        for reader in readers { reader.yield() }
        return now
    }

    /// Removes log lines. Readers see no gap in their place.
    public func removeLogs(where isRemoved: (LogRecord) -> Bool) {
        self.state.withLock { state in
            var shelf = state.shelves[EventKind.logs.shelf]
            shelf.entries.removeAll { if case .log(let record) = $0.content { isRemoved(record) } else { false } }
            shelf.byteCount = shelf.entries.reduce(0) { $0 + $1.byteCount }
            state.shelves[EventKind.logs.shelf] = shelf
        }
    }

    /// Milliseconds since 1970.
    var now: UInt64 { self.wallClock() }

    /// The id of the youngest event.
    public var end: EventID { self.state.withLock { EventID(boot: $0.boot, sequence: $0.last) } }

    /// The oldest events behind an id, as many as make a page.
    public func read(
        after id: EventID, kinds: Set<EventKind>, limit: Int = 256,
        where isWanted: (NodeEvent) -> Bool = { _ in true }
    ) -> Page {
        self.state.withLock { state in
            let gap = state.gap(after: id, kinds)
            // Whoever asks again from before the last that gave way hears of the same gap again. So of what is older than that
            // there is no more than a page, the youngest.
            let told = gap == nil ? 0 : state.dropped(kinds)
            var place = gap == nil || gap?.reason == .dropped ? id.sequence : 0
            var page = Page(gap: gap, events: [], end: EventID(boot: state.boot, sequence: state.last))
            var events = Deque<(event: NodeEvent, byteCount: Int)>()
            var byteCount = 0
            var ends = state.ends(after: place, kinds)
            while let entry = state.next(&ends) {
                if entry.sequence > told, events.count >= limit || byteCount >= Self.pageBytesMax {
                    page.end.sequence = max(place, told)
                    break
                }
                place = entry.sequence
                let event = state.event(entry)
                guard isWanted(event) else { continue }
                events.append((event, entry.byteCount))
                byteCount += entry.byteCount
                while events.count > limit || byteCount > Self.pageBytesMax, events.count > 1, entry.sequence <= told {
                    byteCount -= events.removeFirst().byteCount
                }
            }
            page.events = events.map(\.event)
            return page
        }
    }

    /// The youngest events, oldest first; what is not asked for is no gap.
    public func read(
        last limit: Int, kinds: Set<EventKind>, where isWanted: (NodeEvent) -> Bool = { _ in true }
    ) -> Page {
        self.state.withLock { state in
            var events: [NodeEvent] = []
            for kind in kinds {
                var found = 0
                for entry in state.shelves[kind.shelf].entries.reversed() where found < limit {
                    let event = state.event(entry)
                    guard isWanted(event) else { continue }
                    events.append(event)
                    found += 1
                }
            }
            events.sort { $0.id < $1.id }
            return Page(
                gap: nil, events: events.suffix(limit), end: EventID(boot: state.boot, sequence: state.last))
        }
    }

    /// Yields when something was published; many at once are one. Ends when the journal is closed.
    public func news() -> (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) {
        let news = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let number = self.state.withLock { state -> Int? in
            guard !state.isClosed else { return nil }
            state.nextReader += 1
            state.readers[state.nextReader] = news.continuation
            return state.nextReader
        }
        if let number {
            news.continuation.onTermination = { [weak self] _ in
                self?.state.withLock { _ = $0.readers.removeValue(forKey: number) }
            }
        } else {
            news.continuation.finish()
        }
        return news
    }

    /// Readers are told that nothing more will come.
    public func close() {
        let readers = self.state.withLock { state in
            state.isClosed = true
            return Array(state.readers.values)
        }
        for reader in readers { reader.finish() }
    }
}

extension EventJournal.Shelf {
    fileprivate mutating func add(_ entry: EventJournal.Entry) {
        self.entries.append(entry)
        self.byteCount += entry.byteCount
        while self.entries.count > self.limits.countMax || self.byteCount > self.limits.bytesMax,
            let oldest = self.entries.popFirst()
        {
            self.byteCount -= oldest.byteCount
            self.dropped = oldest.sequence
        }
    }

    /// Where the first entry behind a sequence is.
    fileprivate func index(after sequence: UInt64) -> Int {
        var low = 0
        var high = self.entries.count
        while low < high {
            let middle = (low + high) / 2
            if self.entries[middle].sequence <= sequence { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

extension EventJournal.State {
    fileprivate func gap(after id: EventID, _ kinds: Set<EventKind>) -> EventJournal.Gap? {
        if id.boot != self.boot { return EventJournal.Gap(after: id, reason: .restarted) }
        if id.sequence > self.last { return EventJournal.Gap(after: id, reason: .unknown) }
        return self.dropped(kinds) > id.sequence ? EventJournal.Gap(after: id, reason: .dropped) : nil
    }

    /// The last that gave way for others.
    fileprivate func dropped(_ kinds: Set<EventKind>) -> UInt64 {
        kinds.map { self.shelves[$0.shelf].dropped }.max() ?? 0
    }

    /// For each wanted shelf, where to read on.
    fileprivate func ends(after sequence: UInt64, _ kinds: Set<EventKind>) -> [(shelf: Int, index: Int)] {
        kinds.map { ($0.shelf, self.shelves[$0.shelf].index(after: sequence)) }
    }

    /// The oldest entry that is left on any of the shelves.
    fileprivate func next(_ ends: inout [(shelf: Int, index: Int)]) -> EventJournal.Entry? {
        var best: (place: Int, entry: EventJournal.Entry)?
        for (place, end) in ends.enumerated() where end.index < self.shelves[end.shelf].entries.count {
            let entry = self.shelves[end.shelf].entries[end.index]
            if best.map({ entry.sequence < $0.entry.sequence }) ?? true { best = (place, entry) }
        }
        guard let best else { return nil }
        ends[best.place].index += 1
        return best.entry
    }

    fileprivate func event(_ entry: EventJournal.Entry) -> NodeEvent {
        NodeEvent(
            id: EventID(boot: self.boot, sequence: entry.sequence), wallClock: entry.wallClock, content: entry.content)
    }
}

extension EventKind {
    fileprivate var shelf: Int { Self.allCases.firstIndex(of: self) ?? 0 }
}

extension NodeEvent.Content {
    fileprivate var bounded: NodeEvent.Content {
        if case .log(let record) = self { .log(record.bounded) } else { self }
    }
}
