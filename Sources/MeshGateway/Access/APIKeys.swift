public import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
public import MeshPlacement

/// The mesh's API keys. Each is a definition of its own kind, so every node has all of them in memory.
public struct APIKeys: Sendable {
    public typealias Apply = @Sendable ([ActorDefinition]) async throws -> Void

    public static let kind = "APIKey"
    /// A secret is this, the key's name, `_` and 64 hexadecimal digits.
    public static let prefix = "mnk_"
    /// The most keys that work at one time. The rest of the table of definitions is left to agents and actors.
    private static let countMax = 1_024

    private let mesh: any MeshClient
    private let apply: Apply

    public init(mesh: any MeshClient, apply: @escaping Apply) { (self.mesh, self.apply) = (mesh, apply) }

    var namespaces: Namespaces { Namespaces(self.mesh) }

    /// Sorted by name.
    var all: [APIKey] { self.mesh.definitions(ofKind: Self.kind).compactMap { Self.key(in: $0.handler) } }

    func create(_ request: APIKeyRequest) async throws -> APIKeyView {
        let existing = Self.key(in: self.handler(of: request.name))
        guard existing?.status != .active || request.replace == true else {
            throw MeshError(
                .conflict, "the API key '\(request.name)' exists",
                hint: "choose another name, or give it a new secret with --replace")
        }
        // A flag that was forgotten must not widen what the key may do.
        let old = request.replace == true ? existing : nil
        if let namespace = old?.namespace, (request.namespace ?? namespace) != namespace {
            throw MeshError(
                .conflict,
                "the API key '\(request.name)' is in the namespace \(namespace), and stays there if it is replaced",
                hint: "leave out --namespace, or revoke the key and create a new one without --replace")
        }
        guard existing?.status == .active || self.all.count(where: { $0.status == .active }) < Self.countMax else {
            throw MeshError(
                .conflict, "the mesh has \(Self.countMax) API keys",
                hint: "revoke those that are no longer needed, or use JWTs")
        }
        // The system's generator is cryptographically secure.
        let secret = Self.prefix + request.name + "_" + Self.text((0..<32).map { _ in .random(in: 0 ... .max) })
        let now = wallClock()
        let expires: UInt64? = request.expiresInSeconds.map { now + UInt64($0) * 1_000 } ?? old?.expires
        if let expires, expires <= now {
            throw MeshError(
                .conflict, "the API key '\(request.name)' has expired", hint: "give it a new lifetime with --expires")
        }
        let role: Caller.Role = request.role ?? old?.role ?? .invoker
        guard role != .admin || request.agents == nil else {
            throw MeshError(.invalidArgument, "an admin cannot be limited to agents", hint: "add --role invoker")
        }
        var key = APIKey(name: request.name, role: role, created: now, expires: expires, hash: Self.hash(secret))
        key.owner = old == nil ? existing?.nextOwner : old?.owner
        key.earlier = old == nil ? existing?.nextEarlier : old?.earlier
        key.namespace = request.namespace ?? old?.namespace
        if role != .admin { key.agents = request.agents ?? old?.agents }
        let usesPaths = role == .invoker || role == .worker
        if let paths = request.paths {
            guard usesPaths else {
                throw MeshError(
                    .invalidArgument, "the role \(role.rawValue) cannot be limited to paths", hint: "add --role invoker"
                )
            }
            key.paths = try PathScope(parsing: paths)
            try self.mesh.require(.currentFormats, for: "keys with paths")
        } else if usesPaths {
            key.paths = old?.paths
        }
        key.requestsPerMinute = request.requestsPerMinute ?? old?.requestsPerMinute
        key.meshRequestsPerMinute = request.meshRequestsPerMinute ?? old?.meshRequestsPerMinute
        key.tokensPerDay = request.tokensPerDay ?? old?.tokensPerDay
        key.userTokensPerDay = request.userTokensPerDay ?? old?.userTokensPerDay
        try await self.store(key)
        var view = key.view
        view.key = secret
        return view
    }

    /// Changes its limits, and keeps its secret and its open connections.
    func update(_ name: String, with request: RoutedRequest) async throws -> APIKeyView {
        try await self.mesh.awaitMesh()
        var key = try self.find(name)
        guard key.status == .active else {
            throw MeshError(.conflict, "the API key '\(name)' is \(key.status.rawValue)", hint: "create a new one")
        }
        try key.update(with: request)
        try await self.store(key)
        return key.view
    }

    private func find(_ name: String) throws(MeshError) -> APIKey {
        guard let key = Self.key(in: self.handler(of: name)) else {
            throw MeshError(
                .notFound, "there is no API key '\(name.prefix(64))'", hint: "'meshnode apikey list' lists them")
        }
        return key
    }

    func revoke(_ name: String) async throws -> APIKeyView {
        var key = try self.find(name)
        key.revoked = key.revoked ?? wallClock()
        try await self.store(key)
        return key.view
    }

    /// Answers from memory.
    func credential(for secret: String) throws(MeshError) -> Credential {
        let name = String(secret.dropFirst(Self.prefix.count).dropLast(65))
        guard let key = Self.key(in: self.handler(of: name)),
            BearerToken(key.hash).matches(Self.hash(secret))
        else { throw MeshError(.unauthenticated, "the API key is not valid", hint: "ask an admin for a new one") }
        guard key.status == .active else {
            throw MeshError(
                .unauthenticated, "the API key '\(name)' \(key.status == .revoked ? "was revoked" : "has expired")",
                hint: "ask an admin for a new one")
        }
        return self.credential(of: key)
    }

    /// Nil once the key has ended, or has another secret.
    func credential(ofKey name: String, fingerprint: String) -> Credential? {
        self.activeKey(name, fingerprint: fingerprint).map(self.credential)
    }

    private func credential(of key: APIKey) -> Credential {
        Credential(
            caller: key.caller, key: key, requestsPerMinute: key.requestsPerMinute,
            meshRequestsPerMinute: key.meshRequestsPerMinute, expires: key.expires
        ) { self.activeKey(key.name, fingerprint: key.fingerprint) != nil }
    }

    private func activeKey(_ name: String, fingerprint: String) -> APIKey? {
        Self.key(in: self.handler(of: name)).flatMap {
            $0.status == .active && $0.fingerprint == fingerprint ? $0 : nil
        }
    }

    private func handler(of name: String) -> ActorDefinition.Handler? {
        self.mesh.definition(named: "apikey/" + name)?.handler
    }

    private func store(_ key: APIKey) async throws {
        let definition = ActorDefinition(
            name: "apikey/" + key.name, path: try PathPattern("/meshnode/apikey/" + key.name),
            handler: .named(kind: Self.kind, spec: JSON.encode(key)), source: "")
        try await self.apply([definition])
    }

    private static func key(in handler: ActorDefinition.Handler?) -> APIKey? {
        guard case .named(Self.kind, let spec)? = handler else { return nil }
        return try? JSON.decode(APIKey.self, from: spec)
    }

    private static func hash(_ secret: String) -> String { self.text(sha256(secret)) }

    private static func text(_ bytes: [UInt8]) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
