internal import MeshCore

/// Decides when the result of a round of dials is believed, and when the next round is due.
///
/// A lost packet or a busy machine can spoil one round, so two in a row must agree.
struct AddressRounds {
    struct Verdict: Equatable {
        var address: Endpoint
        var fault: AddressFault?
        /// Another address of this machine that more members can dial.
        var better: Endpoint?
    }

    /// After a new fault. The pause then doubles, so that a quick fix is noticed soon and a lasting fault costs little.
    private static let pauseMin = Duration.seconds(10)

    private let pauseMax: Duration
    private var last: Verdict?
    /// Until the next round.
    private(set) var pause = Duration.zero

    /// Nobody needs to dial a workstation, and behind NAT every round fails.
    init(isWorkstation: Bool) { self.pauseMax = .seconds(isWorkstation ? 300 : 60) }

    mutating func confirms(_ verdict: Verdict) -> Bool {
        guard verdict == self.last else {
            self.last = verdict
            self.pause = .zero
            return false
        }
        self.pause = verdict.fault == nil ? self.pauseMax : min(max(self.pause * 2, Self.pauseMin), self.pauseMax)
        return true
    }
}
