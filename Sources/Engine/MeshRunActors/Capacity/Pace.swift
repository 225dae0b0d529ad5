/// The rate of requests that a provider accepts, learned from its refusals. Times are in milliseconds.
///
/// A cycle lasts from the end of one pause to the end of the next. What the provider has accepted in a cycle gives the
/// next one's rate, whether it counts in windows or with a bucket. The rate then rises, slowly at first.
struct Pace: Codable, Sendable {
    /// How a cycle's first interval and its progress follow from a refusal of a paced request.
    private enum AfterRefusal {
        /// The interval begins between these multiples of the refused one.
        static let factorMin = 1.05
        static let factorMax = 1.3
        /// A cycle that got only a few requests through allows a larger multiple.
        static let fewRequests = 8.0
        static let factorMaxAfterFew = 2.0
        /// A unit of progress takes so many requests and this time, which is longer after a rounded pause.
        static let unitRequests = 25.0
        static let unitTime = 5_000.0
        static let unitTimeIfRounded = 15_000.0
    }

    /// The same for the first cycle, before which there was no pace.
    private enum FirstCycle {
        /// The longest interval if the provider has accepted nothing.
        static let intervalMax = 500.0
        /// A unit of progress takes this time, or a part of the provider's window if that is longer.
        static let unitTime = 3_000.0
        static let unitsPerWindow = 1.5
        /// Only a few accepted requests say little about the limit, so the rate rises faster.
        static let fewRequests = 4.0
        static let unitTimeAfterFew = 700.0
    }

    /// The pause after a refusal.
    private enum Pause {
        /// The limit for a pause that the provider asks for.
        static let askedMax = 300_000.0
        /// Providers round a pause of at least this length up, on average by `rounding`.
        static let roundedFrom = 1_000.0
        static let rounding = 500.0
        /// The pause if the provider names none and no interval is known.
        static let standard = 500.0
        /// A guess is the longer of the refused interval, up to this limit, and a part of the time since the refusal.
        static let intervalMax = 2_000.0
        static let blockedTimeDivisor = 3.0
        static let guessMin = 250.0
        static let guessMax = 10_000.0
    }

    private static let intervalMax = 5_000.0
    private static let windowMax = 60_000.0
    /// Calls that came slowly raise the refused interval to half of their own, but at most to this.
    private static let untestedIntervalMax = 100.0
    /// The rate grows by these factors of the progress and of its fourth power.
    private static let linearGrowth = 0.04
    private static let quarticGrowth = 0.001
    /// The second request after a pause waits so long, in case the first is refused.
    private static let refusalTime = 150.0

    /// The last cycle: its start, its first refusal, its end, and how many requests it got through.
    private var start: Double
    private var blocked: Double
    private var end: Double
    private var accepted = 0.0
    /// By so much the pause may have been too long, since providers round it up to a second.
    private var rounding = 0.0
    /// The interval at that refusal. Nil if the cycle had no pace.
    private var refusedInterval: Double?
    /// The longest time that the provider has refused, which suggests the length of its window.
    private var window = 0.0
    /// The current cycle's requests.
    private var sent = 0.0
    private var firstSent: Double?
    /// No request is sent before this.
    var next: Double

    init(at now: Double) {
        self.start = now
        self.blocked = now
        self.end = now
        self.next = now
    }

    private func interval(at now: Double) -> Double {
        let elapsed = max(0, now - self.end)
        var base = max(1, self.end - self.start - self.rounding) / max(1, self.accepted)
        let progress: Double
        if let refused = self.refusedInterval {
            let hadFew = self.accepted < AfterRefusal.fewRequests
            let factorMax = hadFew ? AfterRefusal.factorMaxAfterFew : AfterRefusal.factorMax
            base = min(max(base, refused * AfterRefusal.factorMin), refused * factorMax)
            let unitTime = self.rounding > 0 ? AfterRefusal.unitTimeIfRounded : AfterRefusal.unitTime
            progress = min(self.sent / AfterRefusal.unitRequests, elapsed / max(unitTime, self.window))
        } else {
            // The first cycle may have asked for far less than the provider can serve.
            if self.accepted < 1 { base = min(base, FirstCycle.intervalMax) }
            let hadFew = self.accepted < FirstCycle.fewRequests
            let unitTime = max(FirstCycle.unitTime, self.window / FirstCycle.unitsPerWindow)
            progress = elapsed / (hadFew ? FirstCycle.unitTimeAfterFew : unitTime)
        }
        let quartic = Self.quarticGrowth * progress * progress * progress * progress
        let growth = 1 + Self.linearGrowth * progress + quartic
        return min(base, Self.intervalMax) / growth
    }

    mutating func send(at time: Double) {
        self.next = time + max(self.interval(at: time), self.firstSent == nil ? Self.refusalTime : 0)
        self.sent += 1
        self.firstSent = self.firstSent ?? time
    }

    /// Counts requests that a node has sent before it knew of the pace.
    mutating func add(_ count: Int, since: Double) {
        guard self.refusedInterval == nil, since < self.end else { return }
        self.accepted += Double(count)
        self.start = min(self.start, since)
    }

    /// The request that was sent at this time was refused, or has used up a limit.
    mutating func refuse(sent time: Double, isPaced: Bool, wasServed: Bool, pause asked: Double?, at now: Double) {
        let asked = asked.map { min($0, Pause.askedMax) }
        let isNew = isPaced && time >= self.end || self.end == self.blocked
        guard isNew || time < self.end else {
            self.next = max(self.next, now + (asked ?? Pause.standard))
            return
        }
        if isNew, time > self.firstSent ?? time {
            // Calls that came slowly, or that an outage has held up, have not tested what the rate has risen to.
            let used = (time - self.end) / max(1, self.sent)
            let tested = min(used / 2, Self.untestedIntervalMax, self.interval(at: self.end))
            self.refusedInterval = max(self.interval(at: time), tested)
            self.start = self.end
            self.blocked = now
            self.accepted = 0
        }
        if !wasServed { self.accepted -= 1 }
        guard isNew else {
            self.next = max(self.next, time + (asked ?? 0))
            return
        }
        self.end = now + max(1, asked ?? self.guessedPause(at: now))
        self.rounding = (asked ?? 0) >= Pause.roundedFrom ? Pause.rounding : 0
        self.accepted += self.sent
        self.sent = 0
        self.firstSent = nil
        self.next = self.end
        self.window = max(self.window, min(Self.windowMax, self.end - self.blocked))
    }

    private func guessedPause(at now: Double) -> Double {
        let byInterval = min(Pause.intervalMax, self.refusedInterval ?? Pause.standard)
        let byRefusals = (now - self.blocked) / Pause.blockedTimeDivisor
        return min(Pause.guessMax, max(Pause.guessMin, byInterval, byRefusals))
    }
}
