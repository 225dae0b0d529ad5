/// The identity behind a request, and what it may do.
public struct Caller: Sendable {
    /// What a caller may do. If a JWT has several roles, the last one holds. An approver only answers questions.
    public enum Role: String, Codable, Sendable, CaseIterable { case approver, observer, invoker, worker, admin }

    /// The node's own token, the Unix socket, and the daemon itself.
    public static let admin = Caller(id: nil, role: .admin)
    /// A request without credentials, on a route that needs none. It sees no agent and no run.
    public static let anonymous = Caller(id: nil, role: .observer, agents: [])

    /// The name of an API key, or `jwt:` and the subject of a JWT. It owns the runs and sessions that it starts.
    /// A key that has taken the name of an earlier one has a suffix, as in `shop~2`. For a prefix, see `enter`.
    public var id: String?
    public var role: Role
    /// Patterns for the names of agents and served models, in which `*` matches any text. Nil allows all.
    public var agents: [String]?
    /// The only actors that it reaches. With them, an invoker uses actors too.
    package var paths: PathScope?
    /// In and out, in the whole mesh, for each day in UTC.
    public var tokensPerDay: Int?
    /// The same for each of its end users.
    public var userTokensPerDay: Int?
    /// The only namespace that it reaches, whatever its role. Nil reaches all.
    public var namespace: String?
    /// If it stands for a run that is limited to a namespace: that run's agent, and its `RunTags.namespace`.
    /// A draft has no agent.
    package var run: (agent: String?, namespace: String?)?
    /// If it is a web page with a browser's token. Its other fields are those of the token's key.
    package var browser: BrowserScope?
    /// Whether it stands for a run that is a `Trial`.
    package var isTrial = false
    /// Its request only shows a run, so it also sees those that actors have started in its turns.
    package var onlyReadsRuns = false

    public init(id: String?, role: Role, agents: [String]? = nil, tokensPerDay: Int? = nil) {
        self.id = id
        self.role = role
        self.agents = agents
        self.tokensPerDay = tokensPerDay
    }

    /// `id` without the prefix of a namespace, or the suffix of a key whose name was used before.
    public var name: String? {
        guard let id = self.id else { return nil }
        if let namespace = Self.namespace(in: id) { return String(id.dropFirst(namespace.count + 1)) }
        return id.hasPrefix("jwt:") ? id : String(id.prefix { $0 != "~" })
    }

    /// For a caller without an API key. It may have the same name in several namespaces, and is another owner in each.
    package mutating func enter(_ namespace: String, as name: String) {
        self.namespace = namespace
        self.id = namespace + "/" + name
    }

    /// The one that `enter` has put into an id. Other ids have no slash before their first colon.
    package static func namespace(in id: String) -> String? {
        let head = id.utf8.prefix { $0 != UInt8(ascii: ":") }
        return head.firstIndex(of: UInt8(ascii: "/")).map { String(decoding: head[..<$0], as: UTF8.self) }
    }

    /// An admin that is not limited to a namespace.
    public var isMeshAdmin: Bool { self.role == .admin && self.namespace == nil }

    /// Admins, observers and approvers see runs of other callers.
    public var seesOthers: Bool { self.role != .invoker && self.role != .worker }

    /// Whether it sees what is in this namespace, or in none.
    public func sees(namespace: @autoclosure () -> String?) -> Bool { self.namespace.map { $0 == namespace() } ?? true }

    /// Checks only the patterns. `AgentService.mayUse` also checks the namespace.
    public func mayUse(_ name: String) -> Bool { self.agents?.contains { Self.matches(name, $0) } ?? true }

    /// A caller sees all of its own runs, since their children may belong to any agent.
    public func maySee(runOf agent: String, owner: String?) -> Bool {
        self.seesOthers ? self.mayUse(agent) : owner != nil && owner == self.id
    }

    /// Throws unless the caller may start, cancel and delete.
    package func checkMayChange() throws(AccessError) {
        try self.checkMayAnswer()
        guard self.role == .approver else { return }
        throw AccessError(.forbidden, "the role approver can only answer", hint: "use a key with the role invoker")
    }

    package func checkMayAnswer() throws(AccessError) {
        guard self.role == .observer else { return }
        throw AccessError(.forbidden, "the role observer can only read", hint: "use a key with the role invoker")
    }

    /// In a pattern, `*` matches any text.
    public static func matches(_ name: String, _ pattern: String) -> Bool {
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
