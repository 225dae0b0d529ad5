internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// Decides whether and when a request to an MCP server is sent again after a temporary failure.
///
/// A listing has no effect, so it can always be repeated. A tool call is repeated only if it has never reached the server.
struct MCPRetries {
    /// A server or its gateway may answer the same request differently a moment later.
    static let temporaryStatuses: Set<UInt> = [408, 429, 500, 502, 503, 504, 520, 521, 522, 523, 524, 529]
    private static let retriesMax = 4
    private static let firstPause = Duration.milliseconds(200)
    private static let jitter = 0.75...1.25

    private let hasEffect: Bool
    /// No further attempt begins after this.
    private let deadline: ContinuousClock.Instant
    private(set) var retries = 0

    init(method: String, timeout: Duration) {
        self.hasEffect = method != "tools/list"
        self.deadline = .now + timeout
    }

    /// Nil if the request must not be sent again, or if the server asks for a longer pause than the timeout leaves.
    mutating func pause(after error: AgentError) -> Duration? {
        guard error.isTemporary, !self.hasEffect || error.isUnsent, self.retries < Self.retriesMax else { return nil }
        let backoff = Self.firstPause * Double(1 << self.retries) * Double.random(in: Self.jitter)
        let pause = max(backoff, error.askedPause ?? .zero)
        guard ContinuousClock.now + pause < self.deadline else { return nil }
        self.retries += 1
        return pause
    }
}

// The marks travel from a connection to the pool, which removes them before a step records the error.
extension AgentError {
    private static let pauseMark = "mcp_pause_ms"
    private static let unsentMark = "mcp_unsent"
    private static let refusedMark = "mcp_refused"

    fileprivate var askedPause: Duration? { self.details?[Self.pauseMark]?.integer.map { .milliseconds($0) } }
    /// A connection that breaks has an unknown outcome.
    var isTemporary: Bool { self.askedPause != nil || self.has(.toolUnavailable) && self.hasUnknownOutcome }
    fileprivate var isUnsent: Bool { self.details?[Self.unsentMark] == true }

    /// Marks a failure that may pass, with the pause that the server has asked for.
    func temporary(if condition: Bool, pause: Duration? = nil) -> AgentError {
        condition ? self.setting(Self.pauseMark, to: .integer(Int(clamping: pause?.wholeMilliseconds ?? 0))) : self
    }

    /// Marks the failure of a request that the server cannot have received.
    func unsent(if condition: Bool = true) -> AgentError { condition ? self.setting(Self.unsentMark, to: true) : self }

    /// Marks the refusal of a credential. A connection serves many runs, so it cannot warn the right one itself.
    func refusing(_ credential: String?, status: UInt? = nil) -> AgentError {
        self.setting(Self.refusedMark, to: credential.map { [.string($0), status.map { .integer(Int($0)) } ?? .null] })
    }

    var refusedCredential: (name: String, status: UInt?)? {
        guard let mark = self.details?[Self.refusedMark]?.array, mark.count == 2 else { return nil }
        return (mark[0].text, mark[1].integer.map { UInt(clamping: $0) })
    }

    var withoutRetryMarks: AgentError {
        [Self.pauseMark, Self.unsentMark, Self.refusedMark].reduce(self) { $0.setting($1, to: nil) }
    }

    private func setting(_ name: String, to value: JSONValue?) -> AgentError {
        var members = self.details?.object ?? [:]
        members[name] = value
        var error = self
        error.details = members.isEmpty ? nil : .object(members)
        return error
    }
}
