internal import DequeModule

/// Decides when one worker gets a turn, so that it never holds much more than it can begin at once.
///
/// A turn holds its place until the worker has begun it, and not until its answer. So any number of turns may wait for
/// the network or for each other. A worker begins turns in their order, and answers pings on the threads that run them.
/// A turn has therefore begun once a later one is answered, or two pings in a row are: the first may be read with it.
struct TurnWindow: Sendable {
    typealias Instant = ContinuousClock.Instant

    enum News: Sendable {
        case admitted
        /// It has waited for long enough to say so.
        case delayed(waiting: Int)
        case expired
        /// The workers have changed, and another one may have room.
        case reconsider
    }

    /// Whether a turn has taken less than half of the time that it had, more, or all of it.
    enum Pace: Sendable { case quick, slow, late }

    enum End: Equatable, Sendable {
        case answered(Pace)
        case timedOut, withdrawn
    }

    struct Effects: Sendable {
        var news: [(ticket: Int, news: News)] = []
        var pings = false
    }

    private enum Turn {
        case waiting
        case given(lane: Int, place: Int, begun: Instant?)
    }

    /// A turn that the worker may not have begun. The worker still has it after it was withdrawn.
    private struct Place {
        var ticket: Int
        var lane: Int
        var cost: Duration
        var given: Instant
    }

    /// Compares what some turns were expected to cost with the time that they took. A worker may answer a whole batch
    /// at once, so one turn says little.
    private struct Sample {
        var start: Instant
        var expected = Duration.zero
        var lanes: Set<Int> = []
        /// It ends when so many turns have begun.
        var end: Int?
    }

    /// How much work a nearby worker holds. Any other actor waits about so long behind a burst.
    private static let workMax = Duration.milliseconds(100)
    private static let placesMax = 512
    private static let roundTripMax = Duration.milliseconds(250)
    /// Most turns are answered sooner, and need no ping.
    static let pingAfter = Duration.milliseconds(20)
    private static let delayedAfter = Duration.milliseconds(250)

    /// See `WorkerHello.threaded`.
    var threaded: [String: [String]] = [:]
    private var lanes: [TurnLane] = []
    private var laneNumbers: [TurnLane.Key: Int] = [:]
    /// The lanes that have waiters.
    private var backlogged: [Int] = []
    /// The `share` of the lane that went last. A lane that has been idle starts there.
    private var share = Duration.zero
    private var turns: [Int: Turn] = [:]
    private var lastTicket = 0
    private(set) var waitingCount = 0
    /// The waiters that were not told of their delay, the oldest first.
    private var untold: Deque<(ticket: Int, since: Instant)> = []
    private var places: Deque<Place> = []
    private var load = Duration.zero
    /// How many turns have begun, and how many the worker has at least read.
    private var begunCount = 0
    private var readCount = 0
    private var ping: (sent: Instant, givenCount: Int)?
    /// The shortest so far.
    private var roundTrip: Duration?
    private var sample: Sample?

    var needsTicks: Bool { !self.places.isEmpty || !self.backlogged.isEmpty || !self.untold.isEmpty }
    var unbegunCount: Int { self.places.count }

    private var givenCount: Int { self.begunCount + self.places.count }
    private var capacity: Duration { Self.workMax + (self.roundTrip ?? .zero) * 4 }

    /// Nil unless the turn is known to have begun.
    func begun(_ ticket: Int) -> Instant? {
        if case .given(_, _, let begun) = self.turns[ticket] { begun } else { nil }
    }

    /// A turn that is not admitted at once gets news.
    mutating func ask(
        for key: TurnLane.Key, until deadline: Instant?, at now: Instant, into effects: inout Effects
    ) -> (ticket: Int, isAdmitted: Bool) {
        self.lastTicket += 1
        let (ticket, lane) = (self.lastTicket, self.laneNumber(of: key, at: now))
        if self.lanes[lane].isEmpty { self.lanes[lane].share = max(self.lanes[lane].share, self.share) }
        if self.backlogged.isEmpty, self.lanes[lane].hasRoom, self.fits(lane, at: now) {
            self.give(ticket, in: lane, at: now)
            return (ticket, true)
        }
        if self.lanes[lane].isEmpty { self.backlogged.append(lane) }
        self.lanes[lane].add(TurnLane.Waiter(ticket: ticket, since: now, deadline: deadline))
        self.turns[ticket] = .waiting
        self.waitingCount += 1
        self.untold.append((ticket, now))
        self.advance(at: now, into: &effects)
        return (ticket, false)
    }

    mutating func end(_ ticket: Int, as end: End, at now: Instant, into effects: inout Effects) {
        switch self.turns.removeValue(forKey: ticket) {
        case nil: return
        case .waiting: self.waitingCount -= 1
        case .given(let lane, let place, _):
            let hasWaiters = !self.lanes[lane].isEmpty
            self.lanes[lane].limit.end(as: end, hasWaiters: hasWaiters, at: now)
            if case .answered = end { self.noteBegun(place + 1, at: now) }
        }
        self.advance(at: now, into: &effects)
    }

    mutating func ponged(at now: Instant, into effects: inout Effects) {
        guard let ping = self.ping.take() else { return }
        self.roundTrip = min(self.roundTrip ?? Self.roundTripMax, now - ping.sent)
        self.noteBegun(self.readCount, at: now)
        self.readCount = ping.givenCount
        self.advance(at: now, into: &effects)
    }

    mutating func tick(at now: Instant, into effects: inout Effects) {
        while let (ticket, since) = self.untold.first, now - since >= Self.delayedAfter {
            self.untold.removeFirst()
            if case .waiting = self.turns[ticket] {
                effects.news.append((ticket, .delayed(waiting: self.waitingCount)))
            }
        }
        for lane in self.backlogged {
            while let waiter = self.lanes[lane].popExpired(at: now) { self.expire(waiter.ticket, into: &effects) }
            self.lanes[lane].limit.widenIfStalled(at: now)
        }
        self.advance(at: now, into: &effects)
    }

    func reconsider(into effects: inout Effects) {
        for case (let ticket, .waiting) in self.turns { effects.news.append((ticket, .reconsider)) }
    }

    // MARK: Admitting

    private mutating func advance(at now: Instant, into effects: inout Effects) {
        while let lane = self.nextLane(), self.fits(lane, at: now), let waiter = self.lanes[lane].next(at: now) {
            if let deadline = waiter.deadline, deadline <= now { self.expire(waiter.ticket, into: &effects) }
            guard case .waiting = self.turns[waiter.ticket] else { continue }
            self.waitingCount -= 1
            self.give(waiter.ticket, in: lane, at: now)
            effects.news.append((waiter.ticket, .admitted))
        }
        guard self.ping == nil, let oldest = self.places.first,
            !self.backlogged.isEmpty || now - oldest.given >= Self.pingAfter
        else { return }
        self.ping = (now, self.givenCount)
        effects.pings = true
    }

    private mutating func nextLane() -> Int? {
        guard !self.backlogged.isEmpty else { return nil }
        self.backlogged = self.backlogged.filter { !self.lanes[$0].isEmpty }
        return self.backlogged.filter { self.lanes[$0].hasRoom }.min { self.lanes[$0].share < self.lanes[$1].share }
    }

    /// A turn of unknown cost goes alone. A worker that is far behind the estimates gets nothing.
    private func fits(_ lane: Int, at now: Instant) -> Bool {
        guard let oldest = self.places.first else { return true }
        // With a second turn in hand, the worker does not idle while its answer travels.
        let isSecond = self.places.count == 1 && self.lanes[lane].cost != nil && self.lanes[oldest.lane].cost != nil
        let room = self.capacity * (isSecond ? 5 : 1)
        let load = self.load + self.cost(of: lane)
        // It must take at most half of either turn's timeout. Dividing a duration is slow.
        if let timeout = self.lanes[lane].key.timeout, load + load > timeout { return false }
        if let timeout = self.lanes[oldest.lane].key.timeout, load + load > timeout { return false }
        return load <= room && now - oldest.given < self.capacity * 3
    }

    private func cost(of lane: Int) -> Duration { self.lanes[lane].cost ?? self.capacity }

    private mutating func give(_ ticket: Int, in lane: Int, at now: Instant) {
        let cost = self.cost(of: lane)
        self.turns[ticket] = .given(lane: lane, place: self.givenCount, begun: nil)
        self.places.append(Place(ticket: ticket, lane: lane, cost: cost, given: now))
        self.load += cost
        self.share = self.lanes[lane].share
        self.lanes[lane].share += cost
        self.lanes[lane].limit.begin(at: now)
        if self.sample == nil { self.sample = Sample(start: now) }
    }

    private mutating func expire(_ ticket: Int, into effects: inout Effects) {
        guard case .waiting = self.turns.removeValue(forKey: ticket) else { return }
        self.waitingCount -= 1
        effects.news.append((ticket, .expired))
    }

    private mutating func laneNumber(of key: TurnLane.Key, at now: Instant) -> Int {
        if let number = self.laneNumbers[key] { return number }
        self.laneNumbers[key] = self.lanes.count
        // A message that names no declared method may be for any function.
        var isThreaded = self.threaded[key.actor] != nil
        if let name = key.need.methodName { isThreaded = self.threaded[key.actor]?.contains(name) == true }
        self.lanes.append(TurnLane(key, isThreaded: isThreaded, at: now))
        return self.lanes.count - 1
    }

    // MARK: Measuring

    private mutating func noteBegun(_ count: Int, at now: Instant) {
        guard count > self.begunCount, var sample = self.sample.take() else { return }
        let end = sample.end ?? self.givenCount
        sample.end = end
        while self.begunCount < count, let place = self.places.popFirst() {
            self.begunCount += 1
            self.load -= place.cost
            sample.expected += self.cost(of: place.lane)
            sample.lanes.insert(place.lane)
            guard case .given(let lane, let number, _) = self.turns[place.ticket] else { continue }
            self.turns[place.ticket] = .given(lane: lane, place: number, begun: now)
        }
        self.sample = sample
        guard self.begunCount >= end else { return }
        // An estimate falls slowly, since the next turns may be dearer than those that were measured.
        let factor = max(0.25, (now - sample.start) / sample.expected)
        for lane in sample.lanes {
            let cost = max(self.cost(of: lane) * factor, self.capacity / Self.placesMax)
            // One pause of the worker must not cost a lane its share for long.
            self.lanes[lane].cost = min(cost, self.capacity * 10)
        }
        self.sample = self.places.isEmpty ? nil : Sample(start: now)
    }
}
