internal import MeshRuns

/// What the calls of one namespace have used of their configured limits. Times are in milliseconds.
///
/// Requests are spread evenly, since providers also enforce a minute's limit within shorter windows.
package struct LimitMeter: Codable, Sendable {
    /// A request's slot is free again after this time, unless its node renews it.
    package static let lease = 15_000.0
    /// The margin allows for requests that are delayed on their way.
    private static let minute = 63_000.0
    /// The estimate for a first call that sets no limit on its output.
    private static let outputTokensDefault = 256
    /// The weights in the moving average of `surplus`.
    private static let surplusWeights = (old: 0.8, new: 0.2)

    private var nextByRequests = 0.0
    private var nextByTokens = 0.0
    /// By how many tokens a call usually exceeds the estimate of its input.
    private var surplus: Double?
    /// When the leases of the requests in progress end, by their calls.
    var slots: [String: Double] = [:]

    /// Nil while no slot is free.
    func earliest(for call: ProviderBudget.Call) -> Double? {
        guard self.slots[call.id] != nil || self.slots.count < call.limits?.concurrency ?? .max else { return nil }
        return max(
            call.limits?.requests == nil ? 0 : self.nextByRequests, call.limits?.tokens == nil ? 0 : self.nextByTokens)
    }

    /// Returns the tokens that it has counted.
    mutating func send(_ call: ProviderBudget.Call, at time: Double) -> Double {
        let surplus = self.surplus ?? Double(call.outputTokens ?? Self.outputTokensDefault)
        let tokens = max(1, Double(call.tokens) + surplus)
        if let limit = call.limits?.requests { self.nextByRequests = time + Self.minute / Double(limit) }
        if let limit = call.limits?.tokens { self.nextByTokens = time + Self.time(of: tokens, limit: limit) }
        if call.limits?.concurrency != nil { self.slots[call.id] = time + Self.lease }
        return tokens
    }

    mutating func correct(_ counted: Double, to used: Int, of call: ProviderBudget.Call) {
        guard let limit = call.limits?.tokens else { return }
        self.nextByTokens += Self.time(of: Double(used), limit: limit) - Self.time(of: counted, limit: limit)
        let surplus = Double(used) - Double(call.tokens)
        if used > 0 {
            self.surplus = (self.surplus ?? surplus) * Self.surplusWeights.old + surplus * Self.surplusWeights.new
        }
    }

    /// Only a whole number of such requests fits into a minute.
    private static func time(of tokens: Double, limit: Int) -> Double {
        tokens <= 0 ? 0 : Self.minute / max(1, (Double(limit) / tokens).rounded(.down))
    }
}
