internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// A short-lived token with which a web page takes part in one conversation, or uses some actors. The mesh does not store it.
struct BrowserToken: SealedClaims {
    /// Whose authority it borrows.
    private enum Parent: Codable, Sendable {
        /// It has the limits that the key has now, and ends with the key's secret.
        case key(name: String, fingerprint: String)
        /// The mesh knows a JWT only while it is shown, so its limits are copied. Without an id it is the admin token.
        case other(id: String?, namespace: String?, limits: Limits)
    }

    private struct Limits: Codable, Sendable {
        var tokensPerDay: Int?
        var userTokensPerDay: Int?
        var requestsPerMinute: Int?
        var meshRequestsPerMinute: Int?
    }

    static let prefix = "mnb_"
    private static let secondsDefault = 3_600
    private static let secondsMax = 86_400
    private static let example = #"{"agent": "support", "session": "s1", "user": "ann", "expires_in": 900}"#

    private var parent: Parent
    /// A token has one of these two. A node of 0.7.0 takes none without `scope`.
    private var scope: BrowserScope.Chat?
    private var actors: ActorGrant?
    /// Milliseconds since 1970.
    private(set) var expires: UInt64

    /// From a `POST /v1/tokens`.
    init(_ request: RoutedRequest, for service: AgentService) throws {
        let known = ["agent", "session"] + ActorGrant.fields + ["expires_in"]
        let body = try request.fields(known, example: Self.example).filter { $0.value != .null }
        guard body["user"] == nil || 1...256 ~= body["user"]?.string?.utf8.count ?? 0 else {
            throw MeshError(.invalidArgument, "'user' is a string of 1 to 256 bytes")
        }
        guard let seconds = (body["expires_in"] ?? .integer(Self.secondsDefault)).integer,
            1...Self.secondsMax ~= seconds
        else {
            throw MeshError(.invalidArgument, "'expires_in' is a whole number of seconds from 1 to \(Self.secondsMax)")
        }
        if ActorGrant.fields.contains(where: { $0 != "user" && body[$0] != nil }) {
            guard body["agent"] == nil, body["session"] == nil else {
                throw MeshError(
                    .invalidArgument, "a token is for a session or for actors, and the body has fields of both",
                    hint: "send \(Self.example) or \(ActorGrant.example)")
            }
            self.actors = try ActorGrant(body, of: request)
            try service.engine.mesh.require(.currentFormats, for: "tokens for actors")
        } else {
            guard let agent = body["agent"]?.string, let session = body["session"]?.string else {
                throw MeshError(
                    .invalidArgument, "the body needs the strings 'agent' and 'session', or the list 'actors'",
                    hint: "send \(Self.example)")
            }
            _ = (try service.agent(agent), try service.path(ofSession: session, agent: agent))
            self.scope = BrowserScope.Chat(agent: agent, session: session, user: body["user"]?.string)
        }
        let credential = request.credential
        let caller = request.caller
        let limits = Limits(
            tokensPerDay: caller.tokensPerDay, userTokensPerDay: caller.userTokensPerDay,
            requestsPerMinute: credential.requestsPerMinute, meshRequestsPerMinute: credential.meshRequestsPerMinute)
        self.parent =
            credential.key.map { .key(name: $0.name, fingerprint: $0.fingerprint) }
            ?? .other(id: caller.id, namespace: caller.namespace, limits: limits)
        self.expires = min(wallClock() + UInt64(seconds) * 1_000, credential.expires ?? .max)
    }

    static func credential(for offered: String, keys: APIKeys) async throws -> Credential {
        func refusal(_ reason: String) -> MeshError {
            MeshError(
                .unauthenticated, "the browser's token \(reason)", hint: "ask the application's backend for a new one")
        }
        guard let token = try await Self.opening(offered, in: keys.namespaces.mesh) else {
            throw refusal("is not valid")
        }
        guard wallClock() < token.expires else { throw refusal("has expired") }
        var credential: Credential
        switch token.parent {
        case .key(let name, let fingerprint):
            guard let own = keys.credential(ofKey: name, fingerprint: fingerprint) else {
                throw refusal("has ended with its API key")
            }
            credential = own
        case .other(let id, let namespace, let limits):
            var caller = Caller(id: id, role: .invoker, tokensPerDay: limits.tokensPerDay)
            caller.namespace = namespace
            caller.userTokensPerDay = limits.userTokensPerDay
            credential = Credential(
                caller: caller, requestsPerMinute: limits.requestsPerMinute,
                meshRequestsPerMinute: limits.meshRequestsPerMinute)
        }
        credential.caller.role = .invoker
        credential.caller.paths = token.actors?.paths
        if let grant = token.actors {
            credential.caller.browser = .actors(user: grant.user, claims: grant.claims)
            credential.userRequestsPerMinute = grant.requestsPerMinute
        } else {
            guard let chat = token.scope else { throw refusal("is not valid") }
            credential.caller.agents = [chat.agent]
            credential.caller.browser = .chat(chat)
        }
        credential.expires = token.expires
        credential.isValid = { [parent = credential.isValid] in wallClock() < token.expires && parent?() != false }
        return credential
    }
}

extension Route {
    /// What is not listed is closed to browsers, so a new route is closed too.
    private static let browsersRoutes: Set<String> = {
        let session = "/v1/agents/{name}/sessions/{session}"
        let run = "/v1/runs/{id}"
        let workspace = ["", "/file", "/archive", "/diff"].map { "/workspace" + $0 }
        let reads =
            ([""] + workspace).map { session + $0 }
            + (["", "/events", "/steps", "/steps/**", "/files/{index}"] + workspace).map { run + $0 }
        let changes = ["/v1/agents/{name}/run", session + "/rewind", run + "/cancel", run + "/resume"]
        return Set(reads.map { "GET " + $0 } + changes.map { "POST " + $0 })
    }()

    var isOpenToBrowsers: Bool { Self.browsersRoutes.contains("\(self.method.rawValue) \(self.path)") }

    func isOpen(to browser: BrowserScope) -> Bool {
        browser.chat == nil ? self.isOpenToActorTokens : self.isOpenToBrowsers
    }

    /// Throws unless the session that a browser asks for is its own. `Permissions` decides which runs it sees.
    func checkSession(of request: RoutedRequest) async throws {
        let isNamed = self.path.contains("{session}")
        guard let scope = request.caller.browser?.chat,
            isNamed || self.path.contains("{name}") && request["name"] == scope.agent
        else { return }
        let path = try SessionPath.path(ofSession: scope.session, agent: scope.agent, owner: request.caller.id)
        guard request["name"] == scope.agent, !isNamed || request["session"] == scope.session,
            let mesh = request.policy.namespaces?.mesh,
            try await Conversation(at: path, using: ActorClient(mesh: mesh)).gate.user?.name ?? scope.user == scope.user
        else {
            throw MeshError(.notFound, "this token has no such session", hint: "it is for one agent, session and user")
        }
    }
}

extension RunCall {
    /// Makes the call one of the browser's session and user. All else about a run is its backend's choice.
    mutating func confine(to scope: BrowserScope.Chat) throws(AccessError) {
        let own: [String: JSONValue] = [
            "session": .string(scope.session), "user": scope.user.map(JSONValue.string) ?? .null,
        ]
        let others = self.options.filter { $0.value != own[$0.key] ?? .null }.keys.sorted()
        let header = self.start.providerKey == nil ? nil : "a provider's key"
        let session = self.start.session ?? scope.session == scope.session ? nil : "another session"
        if let other = others.first ?? header ?? session ?? (self.isEphemeral ? "Meshnode-Delivery" : nil) {
            throw AccessError(
                .forbidden, "a browser's token cannot start a run with \(other.prefix(64))",
                hint: "send only input, files and on_busy")
        }
        self.start.session = scope.session
        self.start.user = scope.user
        // No header has a tab, so a page cannot take the keys of its backend or of other pages.
        self.start.idempotencyKey = self.start.idempotencyKey.map {
            $0 + "\t" + digest(scope.session, scope.user ?? "")
        }
    }
}
