package import MeshRuns

/// Measures an agent's own timeout, in milliseconds. A stored format, like `JournalEntry`.
package struct RunClock: Codable, Sendable {
    package static let timer = "clock"

    package let limit: UInt64
    package var used: UInt64 = 0
    /// Nil while it stands still.
    package var since: UInt64?

    private enum CodingKeys: String, CodingKey { case limit, used, since }

    package init(limit: UInt64) { self.limit = limit }

    package init(limit: UInt64, left: UInt64) { (self.limit, self.used) = (limit, limit - min(limit, left)) }

    package func left(at now: UInt64) -> UInt64 {
        self.limit - min(self.limit, self.used + now - min(now, self.since ?? now))
    }
}

extension OpenRun {
    /// It waits for a provider or in a paused queue, or a descendant does.
    package var isThrottled: Bool {
        self.providers != nil || !self.waits.throttled.isEmpty || self.waits.wasPaused == true
    }
}

extension RunRequest {
    package mutating func applyTimeout(of call: ChildCall, by parent: RunRecord) {
        self.timeout = [self.timeout, call.timeout?.timerMilliseconds].compactMap(\.self).min()
        if call.isTimeoutDefault { self.parent?.hasDefaultTimeout = true }
        if parent.open?.clock != nil || parent.parent?.hasDefaultTimeout ?? parent.parent?.isTimed == true {
            self.parent?.isTimed = true
        }
    }
}
