internal import MeshCore
internal import MeshMailboxes

/// Draws the clients' requests to ledgers. They come in bursts at one ledger, so that its turns run ahead.
struct LedgerLoad: Sendable {
    private static let burstMean = 8
    private static let repeatableMax = 4

    private(set) var ledger = Ledger.all[0]
    /// Anything but a call of a method stores the calls before it, so half of the bursts have only such calls.
    private var isMixed = false
    private var repeatable: [LedgerCall] = []

    /// Returns the time until the next request, which is half of `gapMax` on average.
    mutating func nextGap(upTo gapMax: Duration, random: inout RandomSource) -> Duration {
        guard random.below(Self.burstMean) == 0 else { return random.duration(in: .zero...(.microseconds(800))) }
        self.ledger = Ledger.all[random.below(2) == 0 ? random.below(2) : random.below(Ledger.all.count)]
        self.isMixed = random.below(2) == 0
        return random.duration(in: .zero...gapMax * Self.burstMean)
    }

    /// - Parameter hasKey: the client may repeat a recent request of any client that has keys.
    mutating func draw(_ number: Int, hasKey: Bool, random: inout RandomSource) -> LedgerCall {
        if hasKey, random.below(8) == 0, let call = self.repeatable.randomElement(using: &random) { return call }
        let method = self.drawMethod(&random)
        var call = LedgerCall(
            ledger: self.ledger, request: LedgerRequest(method, number), priority: .normal, isSend: false)
        if self.isMixed {
            // A refused send is a dead letter, and the room for those is limited.
            call.isSend = method.appends ? random.below(2) == 0 : method == .refuse && random.below(4) == 0
            if random.below(4) == 0 { call.priority = random.below(2) == 0 ? .high : .low }
        }
        if hasKey, !call.isRead { self.repeatable = self.repeatable.suffix(Self.repeatableMax - 1) + [call] }
        return call
    }

    private func drawMethod(_ random: inout RandomSource) -> LedgerRequest.Method {
        switch random.below(20) {
        case 0..<6: .peek
        case 6..<8: .arm
        case 8..<10: .cancel
        case 10: .relay
        case 11: .check
        case 12: .refuse
        case 13 where self.isMixed: .plain
        default: .append
        }
    }
}
