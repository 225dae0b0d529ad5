/// The identity behind a request, and what it may do.
public struct Caller: Sendable {
    /// Ordered by what they may change.
    public enum Role: String, Codable, Sendable, CaseIterable { case observer, invoker, worker, admin }

    /// The node's own token, the Unix socket, and the daemon itself.
    public static let admin = Caller(id: nil, role: .admin)
    /// A request without credentials, on a route that needs none. It sees no agent and no run.
    public static let anonymous = Caller(id: nil, role: .observer, agents: [])

    /// The name of an API key, or `jwt:` and the subject of a JWT. It owns the runs and sessions that it starts.
    public var id: String?
    public var role: Role
    /// Patterns for the names of agents and served models, in which `*` matches any text. Nil allows all.
    public var agents: [String]?
    /// In and out, in the whole mesh, for each day in UTC.
    public var tokensPerDay: Int?

    public init(id: String?, role: Role, agents: [String]? = nil, tokensPerDay: Int? = nil) {
        self.id = id
        self.role = role
        self.agents = agents
        self.tokensPerDay = tokensPerDay
    }

    /// Admins and observers see the runs and sessions of other callers.
    public var seesOthers: Bool { self.role == .admin || self.role == .observer }

    public func mayUse(_ name: String) -> Bool { self.agents?.contains { Self.matches(name, $0) } ?? true }

    /// A caller sees all of its own runs, since their children may belong to any agent.
    public func maySee(runOf agent: String, owner: String?) -> Bool {
        self.seesOthers ? self.mayUse(agent) : owner != nil && owner == self.id
    }

    /// Throws unless the caller may start, answer, cancel and delete.
    func checkMayChange() throws(AccessError) {
        guard self.role == .observer else { return }
        throw AccessError(.forbidden, "the role observer can only read", hint: "use a key with the role invoker")
    }

    private static func matches(_ name: String, _ pattern: String) -> Bool {
        let parts = pattern.utf8.split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false).map(Array.init)
        guard parts.count > 1, let first = parts.first, let last = parts.last else { return name == pattern }
        guard name.utf8.starts(with: first) else { return false }
        var rest = Array(name.utf8).dropFirst(first.count)
        for part in parts.dropFirst().dropLast() where !part.isEmpty {
            guard let start = rest.indices.first(where: { rest[$0...].starts(with: part) }) else { return false }
            rest = rest[(start + part.count)...]
        }
        return rest.suffix(last.count).elementsEqual(last)
    }
}

/// A known caller was refused.
public struct AccessError: Error, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable {
        case forbidden
        case budgetExceeded = "budget_exceeded"
    }

    public var code: Code
    public var message: String
    public var hint: String
    public var retryAfter: Duration?

    public init(_ code: Code, _ message: String, hint: String = "", retryAfter: Duration? = nil) {
        self.code = code
        self.message = message
        self.hint = hint
        self.retryAfter = retryAfter
    }

    public var description: String { self.hint.isEmpty ? self.message : "\(self.message); \(self.hint)" }
}
