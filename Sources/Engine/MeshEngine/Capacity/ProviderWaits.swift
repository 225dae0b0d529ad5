internal import MeshAPI
internal import MeshCore
internal import MeshRuns
package import MeshStore

/// The steps of a run that wait for a model's provider. This is a stored format, like `JournalEntry`.
///
/// A gate admits a few runs at once to ask the `ProviderBudget` for permits. The others park.
package struct ProviderWaits: Codable, Sendable {
    package struct Call: Codable, Sendable {
        var budget: String
        var gate: String
        var model: String
        var reason: String
        /// The model's `wait` in milliseconds.
        var limit: Double
        var history: Outage.History
        /// What the provider has said last.
        var words: String?

        private enum CodingKeys: String, CodingKey { case budget, gate, model, reason, limit, history, words }
    }

    /// No agent's name has a tilde.
    static let gateSuffix = "~provider"
    private static let gateCapacity = 16

    /// By their steps' keys.
    private(set) var calls: [String: Call] = [:]
    private(set) var admitted: [String] = []

    private enum CodingKeys: String, CodingKey { case calls, admitted }

    private var oldest: (key: String, value: Call)? {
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

    static func text(ofTime milliseconds: Double) -> String {
        milliseconds < 1_000 ? "\(Int(max(0, milliseconds)))ms" : Human.duration(seconds: milliseconds / 1_000)
    }

    /// For a reader. A run records its reason when it joins the queue, and an outage may have begun since.
    package static func addOutage(to record: inout RunRecord, through actors: ActorClient) async {
        guard let (key, call) = record.open?.providers?.oldest else { return }
        let client = ActorClient(mesh: actors.mesh, timeout: .seconds(1))
        let path = SystemPath.provider(call.budget)
        let outage = try? await client.call(path, ProviderActor.Command.readOutage, as: String?.self)
        if let reason = outage?.answer { record.open?.providers?.calls[key]?.reason = reason }
        let trouble = try? await client.call(path, ProviderActor.Command.readTrouble, as: ProviderTrouble?.self)
        if let words = trouble?.answer?.words(for: record) { record.open?.providers?.calls[key]?.words = words }
    }

    /// Nil ends the step's wait.
    mutating func set(_ call: Call?, at key: String, in turn: inout ActorTurn) {
        let before = Set(self.calls.values.map(\.gate))
        self.calls[key] = call
        for gate in before.subtracting(self.calls.values.map(\.gate)) {
            self.admitted.removeAll { $0 == gate }
            turn.leave(Gate(path: gate, capacity: Self.gateCapacity))
        }
        guard let gate = call?.gate, !before.contains(gate), let path = try? ActorPath(gate) else { return }
        turn.tell(path, GateActor.Command.enter(run: turn.runID, capacity: Self.gateCapacity))
    }

    /// False if no step waits at this gate.
    mutating func admit(by gate: String) -> Bool {
        guard !self.admitted.contains(gate), self.calls.values.contains(where: { $0.gate == gate }) else {
            return false
        }
        self.admitted.append(gate)
        return true
    }
}
