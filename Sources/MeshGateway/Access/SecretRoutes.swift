internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
package import MeshPlacement
internal import MeshServices

/// What anyone may know of a stored secret.
package struct SecretView: Codable, Sendable {
    package enum Status: String, Codable, Sendable { case ok, unreadable, deleted }

    package var name: String
    package var namespace: String?
    package var hosts: [String]
    package var updated: String
    package var status: Status
    /// What makes an unreadable one usable.
    package var hint: String?
    /// About a change.
    package var warnings: [String]?

    fileprivate init(_ secret: StoredSecret) {
        self.name = secret.name
        self.namespace = secret.namespace
        self.hosts = secret.hosts
        self.updated = wallTime(secret.updated)
        self.status = secret.sealed == nil ? .deleted : SecretVault.isReadable(secret) ? .ok : .unreadable
        guard self.status == .unreadable else { return }
        self.hint = "set it again with \(secret.reference.command(hosts: secret.hosts))"
    }
}

/// Sets, lists and deletes stored secrets. No route returns a value, and none changes the hosts without one.
package struct SecretRoutes: RouteGroup {
    package static let valueBytes = Credentials.bytesMin...8_192
    private static let hostsMax = 32

    private let mesh: any PartitionedMesh
    private let apply: @Sendable ([ActorDefinition]) async throws -> Void

    package init(mesh: any PartitionedMesh, apply: @escaping @Sendable ([ActorDefinition]) async throws -> Void) {
        self.mesh = mesh
        self.apply = apply
    }

    package func register(in routes: inout Routes) {
        let path = "/v1/secrets/{name}"
        routes.add(.get, "/v1/secrets", label: "secrets", teams: .scoped, query: ["namespace"]) {
            let namespace = try await $0.storeNamespace()
            let secrets = self.mesh.storedSecrets.filter { namespace == nil || $0.namespace == namespace }
            await SecretVault.fetchKeys(for: secrets.map(\.reference))
            return .json(["secrets": secrets.map(SecretView.init)])
        }
        routes.add(
            .put, path, label: "secrets", teams: .scoped, query: ["namespace"], options: [.body, .uninterrupted]
        ) { try await self.set($0) }
        routes.add(.delete, path, label: "secrets", teams: .scoped, query: ["namespace"], options: .uninterrupted) {
            try await self.delete($0)
        }
    }

    private func set(_ request: RoutedRequest) async throws -> Response {
        guard ActorDefinition.isDottedName(request["name"]) else {
            throw MeshError(
                .invalidArgument, "that is not a valid name for a secret",
                hint: "use up to 63 letters, digits and '_.-', beginning with a letter or a digit")
        }
        let (value, hosts) = try Self.read(request.body)
        let name = request["name"]
        let namespace = try await request.storeNamespace()
        var secret = StoredSecret(
            name: name, namespace: namespace, hosts: hosts ?? self.mesh.storedSecret(name, in: namespace)?.hosts ?? [])
        try await self.mesh.awaitMesh()
        secret.sealed = try await Encryption.seal(secret.contents(value), in: self.mesh)
        let isNamed = namespace != request.caller.namespace
        return try await self.store(
            secret, warnings: Namespaces(self.mesh).warnings(aboutUnknown: isNamed ? [namespace ?? ""] : []))
    }

    private func delete(_ request: RoutedRequest) async throws -> Response {
        let secret = StoredSecret(name: request["name"], namespace: try await request.storeNamespace(), hosts: [])
        guard self.mesh.storedSecret(secret.name, in: secret.namespace) != nil else {
            throw MeshError(.notFound, "\(secret.reference) does not exist", hint: "'meshnode secrets list' lists them")
        }
        return try await self.store(secret)
    }

    private func store(_ secret: StoredSecret, warnings: [String] = []) async throws -> Response {
        var definition = try secret.definition()
        if let namespace = secret.namespace { try definition.assign(to: namespace) }
        try await self.apply([definition])
        let faults = await SecretUses.faults(in: self.mesh) {
            ($0.name, $0.namespace) == (secret.name, secret.namespace)
        }
        let warnings = warnings + faults.map { "\($0.users) will fail: \($0.error)" }
        var view = SecretView(secret)
        view.warnings = warnings.isEmpty ? nil : warnings
        return .json(view)
    }

    /// Errors repeat nothing of the body, since any part of it may be the value. The hosts are nil if they stay.
    private static func read(_ bytes: [UInt8]) throws(MeshError) -> (value: String, hosts: [String]?) {
        guard let body = (try? JSON.decode(JSONValue.self, from: bytes))?.object, body.count == 2,
            let value = body["value"]?.string, let given = body["hosts"], let hosts = given == .null ? [] : given.array
        else {
            throw MeshError(
                .invalidArgument, "the body must have exactly the fields 'value' and 'hosts'",
                hint:
                    #"send {"value": "…", "hosts": ["api.example.com"]}; the hosts change only with the value"#
                    + ", and null keeps them"
            )
        }
        guard self.valueBytes.contains(value.utf8.count), value.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }),
            value.first != " ", value.last != " "
        else {
            throw MeshError(
                .invalidArgument,
                "a secret is one line of \(self.valueBytes.lowerBound) to \(self.valueBytes.upperBound) ASCII "
                    + "characters, without spaces around it",
                hint: "it must fit into a header, and a shorter one could not be recognized in a response")
        }
        guard hosts.count <= self.hostsMax else {
            throw MeshError(.invalidArgument, "a secret has at most \(self.hostsMax) hosts")
        }
        if let index = hosts.firstIndex(where: { $0.string.flatMap { SecretHost($0) } == nil }) {
            throw MeshError(
                .invalidArgument, "host \(index + 1) of the secret is not valid",
                hint: "write HOST or HOST:PORT, after http:// for plain HTTP, and without a path, a user or a wildcard")
        }
        return (value, given == .null ? nil : hosts.map(\.text))
    }
}
