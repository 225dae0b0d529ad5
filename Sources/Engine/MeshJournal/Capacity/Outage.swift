package import MeshRuns

/// Tells a provider that is down from a request that always fails, and spaces the probes. Times are in milliseconds.
package struct Outage: Codable, Sendable {
    /// What a call has met so far. It outlasts a parked run, and is a stored format.
    package struct History: Codable, Sendable {
        package var since: Double
        /// When its first request that got HTTP 500 was sent, and its latest that failed in any way.
        package var first: Double?
        var latest: Double?
        /// How often it has failed while others succeeded, and how often it has met the rate limit then.
        var strikes = 0
        package var refusals = 0

        package init(since: Double, first: Double? = nil, latest: Double? = nil, strikes: Int = 0, refusals: Int = 0) {
            self.since = since
            self.first = first
            self.latest = latest
            self.strikes = strikes
            self.refusals = refusals
        }

        /// For how long the others pause before its next try, since a large request may need a whole window's tokens.
        package var quiet: Double? { Outage.quietTimes[self.refusals] }

        private enum CodingKeys: String, CodingKey { case since, first, latest, strikes, refusals }
    }

    /// With fewer failing calls, each of them probes by itself.
    private static let failingMax = 3
    /// `History.quiet` by the number of refusals.
    private static let quietTimes: [Int: Double] = [3: 10_000, 5: 60_000]
    /// The pause between probes is a part of the time that the provider has been down, within these bounds.
    private static let probesPerDowntime = 4.0
    private static let probePauseMin = 500.0
    private static let probePauseMax = 10_000.0
    /// For so long a failure shows that the provider is still down.
    private static let recentFailureTime = 15_000.0
    /// A request is at fault after so many strikes or refusals, and some more for each point of `luck`.
    private static let strikesMax = (error: 6, other: 10)
    private static let strikesPerLuck = 4
    private static let luckMax = 20

    /// The latest failure, unless a request has succeeded since.
    package private(set) var trouble: ProviderTrouble?
    private var firstFailure = 0.0
    private var lastFailure = 0.0
    /// When the newest request that has succeeded was sent.
    package var servedSent = 0.0
    /// The calls that have failed since, without a sign that they are at fault.
    private var failing: [String] = []
    private var downSince = 0.0
    private var nextProbe = 0.0
    /// The most strikes of a call that succeeded in the end. It is high for a provider that fails at random.
    private var luck = 0

    package init() {}

    package var isDown: Bool { self.failing.count >= Self.failingMax }
    package var next: Double { self.isDown ? self.nextProbe : 0 }

    package mutating func send(at time: Double) {
        let pause = (time - self.downSince) / Self.probesPerDowntime
        self.nextProbe = time + min(Self.probePauseMax, max(Self.probePauseMin, pause))
    }

    /// A failure must be recent, since the provider may be back although no call has tried it.
    package func hasLasted(_ wait: Double, since: Double, at now: Double) -> Bool {
        self.trouble != nil && wait > 0 && now - max(since, self.firstFailure) >= wait
            && now - self.lastFailure < Self.recentFailureTime
    }

    /// After a time without failures and without waiting calls.
    package mutating func rest() { (self.failing, self.luck) = ([], 0) }

    package mutating func succeed(_ history: History, sent: Double) {
        (self.servedSent, self.luck) = (max(self.servedSent, sent), max(self.luck, history.strikes, history.refusals))
        self.trouble = nil
        self.failing = []
    }

    /// Nil if the request is at fault.
    package mutating func fail(
        _ call: String, _ history: History, _ trouble: ProviderTrouble, sent: Double, at now: Double
    )
        -> History?
    {
        var history = history
        if self.trouble == nil { self.firstFailure = now }
        self.trouble = trouble
        self.lastFailure = now
        // At the end of a batch no other call is left that could succeed between two tries.
        let reference =
            trouble.kind == .error && self.failing.allSatisfy { $0 == call } ? history.first : history.latest
        if let reference, self.servedSent > reference {
            if trouble.kind == .limited { history.refusals += 1 } else { history.strikes += 1 }
            self.failing.removeAll { $0 == call }
        } else if trouble.kind != .limited, !self.isDown, !self.failing.contains(call) {
            self.failing.append(call)
            self.downSince = now
            self.send(at: now)
        }
        if trouble.kind == .error { history.first = history.first ?? sent }
        history.latest = sent
        let strikesMax = trouble.kind == .error ? Self.strikesMax.error : Self.strikesMax.other
        let limit = strikesMax + Self.strikesPerLuck * min(self.luck, Self.luckMax)
        return (trouble.kind == .limited ? history.refusals : history.strikes) < limit ? history : nil
    }
}
