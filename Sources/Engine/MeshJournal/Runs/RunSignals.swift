package import MeshAPI
package import MeshCore
package import MeshRuns

/// A message to a run. A stored format, like `JournalEntry`.
package struct RunSignal: Codable, Sendable {
    package static let bytesMax = 64 << 10

    package var name: String
    package var input: RawJSON
    /// Only if it was given back: the position in the journal at which the run first received it.
    package var position: Int?

    package init(name: String, input: RawJSON) { (self.name, self.input) = (name, input) }

    private enum CodingKeys: String, CodingKey { case name, input, position }

    package static func check(name: String) throws(MeshError) {
        guard name.isSignalName else {
            throw MeshError(
                .invalidArgument, "'\(name.prefix(64))' is not a valid name for a signal",
                hint: String.signalNameRule)
        }
    }
}

/// The signals that a run has not received yet. They are stored beside its record.
package struct SignalQueue: Codable, Sendable {
    package static let key = "signals"
    package static let countMax = 1_000
    package static let bytesMax = 512 << 10

    package var waiting: [RunSignal] = []
    /// The latest signals, each as a digest of the idempotency key, a space, and a digest of the signal.
    package var tokens: [String] = []
    /// The positions of the latest signals that were received again, by the digest of the step that has them now.
    package var positions: [String: Int]?

    package init(waiting: [RunSignal] = []) { self.waiting = waiting }

    private enum CodingKeys: String, CodingKey { case waiting, tokens, positions }

    /// Restores the order of arrival. A signal without a position goes first.
    package mutating func insert(_ signal: RunSignal, from key: String) {
        var signal = signal
        signal.position = self.positions?.removeValue(forKey: digest(key)) ?? signal.position
        self.waiting.insert(signal, at: self.waiting.prefix { ($0.position ?? .max) < (signal.position ?? 0) }.count)
    }

    package mutating func take(at index: Int, for key: String) -> RunSignal {
        let signal = self.waiting.remove(at: index)
        guard let position = signal.position else { return signal }
        var known = self.positions ?? [:]
        if known.count >= AgentLimits.openStepsMax, let oldest = known.min(by: { $0.value < $1.value }) {
            known[oldest.key] = nil
        }
        self.positions = known.merging([digest(key): position]) { $1 }
        return signal
    }
}

package enum SignalReceipt: Codable, Sendable {
    case stored
    case moved(to: String)
    case ended(RunStatus)
    case full
    case noRun
}
