internal import MeshAPI
internal import MeshCore
internal import MeshEngine
public import MeshJournal
internal import MeshPlacement
public import MeshRuns

/// The body of `POST /v1/apikeys`.
public struct APIKeyRequest: Codable, Sendable {
    private static let patternsMax = 32
    private static let secondsMax = 100 * 366 * 86_400

    public var name: String
    /// Only a request with `replace` may leave it out.
    public var role: Caller.Role?
    public var namespace: String?
    public var agents: [String]?
    public var paths: [String]?
    public var requestsPerMinute: Int?
    public var meshRequestsPerMinute: Int?
    public var tokensPerDay: Int?
    public var userTokensPerDay: Int?
    public var expiresInSeconds: Int?
    /// Gives the key of this name a new secret. It keeps its runs, its sessions and the settings that are nil here.
    public var replace: Bool?

    public init(name: String, role: Caller.Role?) { (self.name, self.role) = (name, role) }

    private enum CodingKeys: String, CodingKey, CaseIterable {
        case name, role, namespace, agents, paths, replace
        case requestsPerMinute = "requests_per_minute"
        case meshRequestsPerMinute = "mesh_requests_per_minute"
        case tokensPerDay = "tokens_per_day"
        case userTokensPerDay = "user_tokens_per_day"
        case expiresInSeconds = "expires_in_seconds"
    }

    /// An unknown field is refused, since a limit that is spelled wrong would be no limit.
    init(checking body: [UInt8]) throws(MeshError) {
        func check(_ condition: Bool, _ message: String, hint: String = "") throws(MeshError) {
            if !condition { throw MeshError(.invalidArgument, message, hint: hint) }
        }
        guard let fields = (try? JSON.decode(JSONValue.self, from: body))?.object,
            let request = try? JSON.decode(Self.self, from: body), request.role != nil || request.replace == true
        else {
            throw MeshError(
                .invalidArgument,
                "the body needs a 'name' and a 'role' of approver, observer, invoker, worker or admin",
                hint:
                    #"send JSON such as {"name": "shop", "role": "invoker", "agents": ["a.*"], "tokens_per_day": 9000}"#
            )
        }
        let known = CodingKeys.allCases.map(\.rawValue)
        for field in fields.keys.sorted() {
            try check(
                known.contains(field), "the body has an unknown field '\(field.prefix(64))'",
                hint: "the fields are \(known.joined(separator: ", "))")
        }
        try check(
            ActorDefinition.isDottedName(request.name), "'\(request.name.prefix(64))' is not a valid name for a key",
            hint: "use up to 63 letters, digits and '_.-', beginning with a letter or a digit")
        try check(1...Self.patternsMax ~= request.agents?.count ?? 1, "a key has 1 to \(Self.patternsMax) patterns")
        for pattern in request.agents ?? [] {
            try check(
                ActorDefinition.isDottedName(pattern.replacing("*", with: "x")),
                "'\(pattern.prefix(64))' is not a pattern for agents", hint: "write a name, with * for any text")
        }
        try check(
            request.role != .admin || request.agents == nil, "an admin cannot be limited to agents",
            hint: "it applies definitions, which can call any agent; use the role invoker")
        try check(request.requestsPerMinute ?? 1 >= 1, "requests_per_minute must be at least 1")
        try check(request.meshRequestsPerMinute ?? 1 >= 1, "mesh_requests_per_minute must be at least 1")
        try check(request.userTokensPerDay ?? 1 >= 1, "user_tokens_per_day must be at least 1")
        if let namespace = request.namespace { try Namespaces.check(name: namespace) }
        try check(request.tokensPerDay ?? 1 >= 1, "tokens_per_day must be at least 1")
        try check(1...Self.secondsMax ~= request.expiresInSeconds ?? 1, "a key expires after 1 second to 100 years")
        self = request
    }
}

/// An API key, as the API shows it.
public struct APIKeyView: Codable, Sendable {
    public enum Status: String, Codable, Sendable { case active, expired, revoked }

    public var name: String
    /// The `owner` of its runs: its name, with a suffix if an earlier key had that name.
    public var owner: String?
    public var role: Caller.Role
    public var namespace: String?
    public var status: Status
    @Nullable public var agents: [String]?
    public var paths: [String]?
    @Nullable public var requestsPerMinute: Int?
    public var meshRequestsPerMinute: Int?
    @Nullable public var tokensPerDay: Int?
    public var userTokensPerDay: Int?
    /// RFC 3339.
    public var created: String
    @Nullable public var expires: String?
    /// The secret. Only the answer that creates the key has it.
    public var key: String?

    private enum CodingKeys: String, CodingKey {
        case name, owner, role, namespace, status, agents, paths, created, expires, key
        case requestsPerMinute = "requests_per_minute"
        case meshRequestsPerMinute = "mesh_requests_per_minute"
        case tokensPerDay = "tokens_per_day"
        case userTokensPerDay = "user_tokens_per_day"
    }
}

/// An API key, as the mesh stores it. Add only optional fields.
struct APIKey: Codable, Sendable {
    private static let earlierMax = 256

    var name: String
    /// `Caller.id`, if that is not the name.
    var owner: String?
    var role: Caller.Role
    var namespace: String?
    var agents: [String]?
    /// It waits for the version gate, since a node of 0.7.0 would ignore it.
    var paths: PathScope?
    var requestsPerMinute: Int?
    var meshRequestsPerMinute: Int?
    var tokensPerDay: Int?
    var userTokensPerDay: Int?
    /// Milliseconds since 1970.
    var created: UInt64
    var expires: UInt64?
    var revoked: UInt64?
    /// When its limits were last changed without a new secret.
    var updated: UInt64?
    /// The SHA-256 of the secret, in hexadecimal. The secret has 256 random bits, so it needs no salt or slow hash.
    var hash: String
    /// The owner and the namespace of each earlier key of this name that had one, whose admins still reach its data.
    var earlier: [[String]]?

    private enum CodingKeys: String, CodingKey {
        case name, owner, role, namespace, agents, requestsPerMinute, meshRequestsPerMinute, tokensPerDay
        case userTokensPerDay, created, expires, revoked, updated, hash, earlier, paths
    }

    var caller: Caller {
        var caller = Caller(
            id: self.owner ?? self.name, role: self.role, agents: self.agents, tokensPerDay: self.tokensPerDay)
        caller.namespace = self.namespace
        caller.paths = self.paths
        caller.userTokensPerDay = self.userTokensPerDay
        return caller
    }

    /// Differs for each secret that the key has.
    var fingerprint: String { String(self.hash.prefix(32)) }

    /// Takes the body of a `PATCH`. Null removes a limit.
    mutating func update(with request: RoutedRequest) throws(MeshError) {
        let limits: [String: WritableKeyPath<APIKey, Int?>] = [
            "requests_per_minute": \.requestsPerMinute, "mesh_requests_per_minute": \.meshRequestsPerMinute,
            "tokens_per_day": \.tokensPerDay, "user_tokens_per_day": \.userTokensPerDay,
        ]
        let example = #"{"tokens_per_day": 9000, "requests_per_minute": null}"#
        let fields = try request.fields(limits.keys.sorted(), example: example)
        guard !fields.isEmpty else {
            throw MeshError(.invalidArgument, "the body names no limit", hint: "send \(example)")
        }
        for (name, path) in limits {
            guard let value = fields[name] else { continue }
            guard value == .null || value.integer ?? 0 >= 1 else {
                throw MeshError(.invalidArgument, "\(name) must be at least 1, or null for no limit")
            }
            self[keyPath: path] = value.integer
        }
        self.updated = wallClock()
    }

    /// The owner of the next key with this name, which gets none of this one's data.
    var nextOwner: String { "\(self.name)~\((self.owner?.split(separator: "~").last.flatMap { Int($0) } ?? 1) + 1)" }

    /// The `earlier` of that key.
    var nextEarlier: [[String]]? {
        guard let namespace = self.namespace else { return self.earlier }
        return ((self.earlier ?? []) + [[self.owner ?? self.name, namespace]]).suffix(Self.earlierMax)
    }

    var status: APIKeyView.Status {
        self.revoked != nil ? .revoked : wallClock() < self.expires ?? .max ? .active : .expired
    }

    var view: APIKeyView {
        APIKeyView(
            name: self.name, owner: self.caller.id, role: self.role, namespace: self.namespace, status: self.status,
            agents: self.agents, paths: self.paths?.patterns,
            requestsPerMinute: self.requestsPerMinute, meshRequestsPerMinute: self.meshRequestsPerMinute,
            tokensPerDay: self.tokensPerDay, userTokensPerDay: self.userTokensPerDay, created: wallTime(self.created),
            expires: self.expires.map(wallTime))
    }
}
