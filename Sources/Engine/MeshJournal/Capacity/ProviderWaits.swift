internal import MeshAPI

/// The steps of a run that wait for a model's provider. This is a stored format, like `JournalEntry`.
///
/// A gate admits a few runs at once to ask the `ProviderBudget` for permits. The others park.
package struct ProviderWaits: Codable, Sendable {
    package struct Call: Codable, Sendable {
        package var budget: String
        package var gate: String
        package var model: String
        package var reason: String
        /// The model's `wait` in milliseconds.
        package var limit: Double
        package var history: Outage.History
        /// What the provider has said last.
        package var words: String?

        package init(
            budget: String, gate: String, model: String, reason: String, limit: Double, history: Outage.History,
            words: String? = nil
        ) {
            self.budget = budget
            self.gate = gate
            self.model = model
            self.reason = reason
            self.limit = limit
            self.history = history
            self.words = words
        }

        private enum CodingKeys: String, CodingKey { case budget, gate, model, reason, limit, history, words }
    }

    /// No agent's name has a tilde.
    package static let gateSuffix = "~provider"
    package static let gateCapacity = 16

    /// By their steps' keys.
    package var calls: [String: Call] = [:]
    package var admitted: [String] = []

    package init() {}

    private enum CodingKeys: String, CodingKey { case calls, admitted }

    package var oldest: (key: String, value: Call)? {
        self.calls.min { $0.value.history.since < $1.value.history.since }
    }

    /// What the oldest call waits for.
    var text: String? {
        guard let call = self.oldest?.value else { return nil }
        let waited = Self.text(ofTime: Double(wallClock()) - call.history.since)
        return "the provider of \(call.model), because of \(call.reason), for \(waited) so far"
            + (call.limit > 0
                ? "; it fails after \(Self.text(ofTime: call.limit)) in which no call is served" : "")
            + (call.words.map { "; its last error was: \($0)" } ?? "")
    }

    package static func text(ofTime milliseconds: Double) -> String {
        milliseconds < 1_000 ? "\(Int(max(0, milliseconds)))ms" : Human.duration(seconds: milliseconds / 1_000)
    }

    /// False if no step waits at this gate.
    package mutating func admit(by gate: String) -> Bool {
        guard !self.admitted.contains(gate), self.calls.values.contains(where: { $0.gate == gate }) else {
            return false
        }
        self.admitted.append(gate)
        return true
    }
}
