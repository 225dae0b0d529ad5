internal import MeshAPI
internal import MeshCore
package import MeshDocuments
package import MeshJournal
internal import MeshPlacement
internal import MeshRuns

/// How long an agent's runs and sessions are kept. Nil leaves it to the node's settings.
package struct Retention: Sendable {
    private static let range = Duration.seconds(1)...Duration.seconds(365 * 86_400)
    static let forever = Duration.seconds(1_000 * 365 * 86_400)

    /// After a run's end.
    private(set) var runs: Duration?
    /// After a session's last run.
    private(set) var sessions: Duration?

    package init() {}

    package init(_ spec: FieldReader) throws {
        self =
            try spec.newer("retention", isLimit: true) {
                guard let fields = try spec.section("retention") else { return nil }
                var retention = Retention()
                retention.runs = try Self.duration("runs", in: fields, hint: "write it with a unit, such as 30d")
                let isForever = try fields.optional("sessions", as: JSONValue.self) == "forever"
                retention.sessions =
                    try isForever
                    ? Self.forever
                    : Self.duration("sessions", in: fields, hint: "write it with a unit, such as 90d, or write forever")
                return retention
            } ?? Retention()
    }

    /// A bare number is refused, since 30 that was meant as days would delete data after seconds.
    private static func duration(_ key: String, in fields: FieldReader, hint: String) throws -> Duration? {
        guard let json = try fields.optional(key, as: JSONValue.self) else { return nil }
        guard let value = json.string.flatMap({ try? Duration(parsing: $0) }), self.range.contains(value) else {
            throw fields.error(key, "must be from 1s to 365d", hint: hint)
        }
        return value
    }

    /// From a worker's contract, in milliseconds.
    init(runs: UInt64?, sessions: UInt64?, of agent: String) throws(MeshError) {
        self.runs = runs.map(Duration.milliseconds)
        self.sessions = sessions.map(Duration.milliseconds)
        guard [self.runs, self.sessions].allSatisfy({ $0.map(Self.range.contains) ?? true }) else {
            throw MeshError(.invalidArgument, "a retention of '\(agent.prefix(64))' must be from 1 second to 365 days")
        }
    }
}

extension Engine {
    /// As the definitions and this node's settings have it now. A child stays as long as its parent.
    package func retention(of run: RunRecord) -> Duration {
        guard run.tags?.isUnstored != true else { return .milliseconds(run.retention) }
        let agent = self.agent(run.agent)
        // A definition that this node cannot load may have a longer one.
        if agent == nil, self.mesh.definition(named: AgentCatalog.key(of: run.agent))?.namesRetention == true {
            return .milliseconds(run.retention) + .seconds(86_400)
        }
        return agent?.retention.runs
            ?? max(self.settings.retention, run.parent.flatMap { self.agent($0.agent)?.retention.runs } ?? .zero)
    }

    /// For how long the ended runs of this agent are kept, or at least those of each agent that the caller sees.
    package func shortestRetention(of agent: String?, for caller: Caller) -> Duration {
        let usual = self.settings.retention
        var all: [Duration] = []
        for entry in self.mesh.allDefinitions.entries where entry.name.hasPrefix(AgentCatalog.key(of: "")) {
            let name = ActorDefinition.name(inKey: entry.name)
            guard agent == nil || agent == name, let definition = entry.definition,
                caller.sees(namespace: definition.team)
            else { continue }
            let own: Duration? = definition.namesRetention ? self.agent(name)?.retention.runs : nil
            all.append(own ?? usual)
        }
        return all.min() ?? usual
    }
}

extension ActorDefinition {
    /// False if it has no retention. Loading it would take far longer.
    var namesRetention: Bool { if case .named(_, let spec) = self.handler { spec.holds("retention") } else { false } }
}
