internal import MeshRuns

/// What a step needs to give its requests the idempotency keys of its earlier tries (docs/reference/worker-protocol.md,
/// "Derived keys"). A stored format, like `JournalEntry`.
package struct EarlierRequests: Codable, Sendable {
    /// Further failed requests keep their errors.
    package static let failedMax = 1_000
    /// How much of a key stands in `failed`.
    package static let keyLength = 12
    /// An actor remembers a key for so many milliseconds.
    private static let retention: UInt64 = 24 * 3_600_000

    /// The run and the step key from which the keys are derived.
    package var run: String
    package var key: String
    /// The keys of the requests that were refused or have failed. The step passes over them, and so sends those again.
    package var failed: [String]?
    /// When the first try began that is known to have sent a request.
    var since: UInt64?

    private enum CodingKeys: String, CodingKey { case run, key, failed, since }

    /// Whether an actor may have forgotten a key, so that the request would have its effect again.
    package func mayHaveExpired(at now: UInt64) -> Bool { self.since.map { $0 + Self.retention <= now } ?? false }
}

extension RunHistory.Step {
    /// For the next try of a worker's step, or for its execution in a retry.
    package func requests(in run: RunHistory) -> EarlierRequests? {
        guard self.start.work != nil, !self.isCopied else { return self.start.facts?.requests }
        var requests = self.start.facts?.requests ?? EarlierRequests(run: run.id, key: self.start.key)
        guard let failed = self.end?.failedRequests else { return requests }
        let all = (requests.failed ?? []) + failed
        requests.failed = all.isEmpty ? nil : Array(all.prefix(EarlierRequests.failedMax))
        requests.since = requests.since ?? self.start.at
        return requests
    }
}
