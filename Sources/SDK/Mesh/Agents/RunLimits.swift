/// Limits on an agent's runs in a whole mesh. Further runs wait. An ``AgentSystem`` does not apply them.
public struct RunLimits: Hashable, Sendable {
    let rate: String?
    let maxConcurrency: Int?
    let concurrencyKey: String?
    let runRetention: Duration?
    let sessionRetention: Duration?

    /// Creates limits. A node refuses a worker whose limits are invalid.
    ///
    /// - Parameters:
    ///   - rate: how many runs may begin in a period, such as `100/m` or `5/10s`.
    ///   - maxConcurrency: how many runs execute at once.
    ///   - concurrencyKey: `user`, `session`, `owner` or `label.NAME`. Each value has its own `maxConcurrency`.
    ///   - runRetention: how long a run is kept after its end, in place of the node's `--run-retention`.
    ///   - sessionRetention: how long an idle session is kept, in place of the node's `--session-retention`.
    public init(
        rate: String? = nil, maxConcurrency: Int? = nil, concurrencyKey: String? = nil, runRetention: Duration? = nil,
        sessionRetention: Duration? = nil
    ) {
        self.runRetention = runRetention
        self.sessionRetention = sessionRetention
        self.rate = rate
        self.maxConcurrency = maxConcurrency
        self.concurrencyKey = concurrencyKey
    }
}
