internal import MeshCore

/// The worst recent delay of a node, as the factor by which timeouts are stretched.
///
/// It rises at once and falls slowly, because a node that was short of CPU time a moment ago probably still is.
struct Slowness: Sendable {
    /// Each such delay adds one to the factor. A heartbeat that is late by twice as much starts elections.
    private static let step = Duration.milliseconds(150)
    private static let factorMax = 8
    /// A delay fades this many times slower than time passes.
    private static let memory: Int64 = 10

    private var worst = Duration.zero
    private var worstAt = Instant(nanoseconds: 0)

    mutating func note(_ delay: Duration, at now: Instant) {
        guard delay >= Self.step, delay.nanoseconds > self.remembered(at: now) else { return }
        self.worst = min(delay, Self.step * Self.factorMax)
        self.worstAt = now
    }

    /// 1 for a healthy node.
    func factor(at now: Instant) -> Int {
        min(Self.factorMax, 1 + Int(self.remembered(at: now) / Self.step.nanoseconds))
    }

    /// In nanoseconds. The delay counts in full for `memory` steps, so that even the shortest has an effect.
    private func remembered(at now: Instant) -> Int64 {
        let faded = (now - self.worstAt).nanoseconds / Self.memory - Self.step.nanoseconds
        return max(0, self.worst.nanoseconds - max(0, faded))
    }
}
