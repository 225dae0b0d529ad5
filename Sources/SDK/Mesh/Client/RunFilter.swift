internal import MeshAPI
public import MeshRuns
internal import MeshSupport

/// Selects the runs that meet all of its conditions.
public struct RunFilter: Sendable {
    private let conditions: [(name: String, value: String)]
    private let labelNames: [String]

    /// Creates a filter. Without a condition it selects all runs, which only a list accepts.
    ///
    /// - Parameters:
    ///   - agent: the name of the run's agent.
    ///   - status: its state.
    ///   - labels: labels that it has, with these values.
    ///   - session: its session.
    ///   - version: the version that it has recorded.
    ///   - user: its end user.
    ///   - owner: the API key or JWT subject that started it.
    ///   - since: it was started at or after this time, in RFC 3339 or as a date.
    ///   - until: it was started before this time.
    ///   - onlyStalled: it is stalled.
    ///   - words: words of its input, output or error.
    ///   - parent: the id of its parent, or `none` for a run without one.
    ///   - namespace: its namespace.
    public init(
        agent: String? = nil, status: RunStatus? = nil, labels: [String: String] = [:], session: String? = nil,
        version: String? = nil, user: String? = nil, owner: String? = nil, since: String? = nil, until: String? = nil,
        onlyStalled: Bool = false, words: String? = nil, parent: String? = nil, namespace: String? = nil
    ) {
        let named: KeyValuePairs<String, String?> = [
            "agent": agent, "status": status?.rawValue, "session": session, "version": version, "user": user,
            "owner": owner, "since": since, "until": until, "stalled": onlyStalled ? "true" : nil, "q": words,
            "parent": parent, "namespace": namespace,
        ]
        self.conditions =
            named.compactMap { name, value in value.map { (name, $0) } } + labels.map { ("label", "\($0)=\($1)") }
        self.labelNames = Array(labels.keys)
    }

    /// The query of a request, with those of the other parameters that have a value.
    func query(with others: KeyValuePairs<String, String?>) throws(AgentError) -> String {
        // The node takes an empty value for no condition, which would widen a bulk command.
        if let empty = self.conditions.first(where: \.value.isEmpty) {
            throw AgentError(.invalidArgument, "the filter's '\(empty.name)' is empty", hint: "leave it out")
        }
        if let name = self.labelNames.first(where: { $0.contains("=") }) {
            throw AgentError(.invalidArgument, "'\(name.prefix(64))' is not a valid name for a label")
        }
        let all = self.conditions + others.compactMap { name, value in value.map { (name, $0) } }
        return all.map { "\($0.0)=\(percentEncoded($0.1))" }.joined(separator: "&")
    }
}

/// What a run does whose session is executing another one.
public enum OnBusy: String, Sendable {
    /// It waits for its turn.
    case queue
    /// It cancels the other run.
    case interrupt
    /// It is refused with `conflict`.
    case reject
    /// The other run may take its message before its next model call. Otherwise it waits for its turn.
    case steer
}
