internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshEngine
internal import MeshJournal

/// API keys, and what a caller may know about itself.
public struct AccessRoutes: RouteGroup {
    private let engine: Engine
    private let keys: APIKeys

    public init(_ engine: Engine, _ keys: APIKeys) { (self.engine, self.keys) = (engine, keys) }

    public func register(in routes: inout Routes) {
        routes.add(.get, "/v1/whoami", label: "whoami", teams: .scoped, access: .answer) { try await self.whoami($0) }
        routes.add(.get, "/v1/apikeys", label: "apikeys") { _ in .json(["keys": self.keys.all.map(\.view)]) }
        routes.add(.post, "/v1/apikeys", label: "apikeys", options: [.body, .uninterrupted], on: self.engine) {
            .json(
                try await self.keys.create(APIKeyRequest(checking: $0.body)), status: .created,
                headers: [.cacheControl: "no-store"])
        }
        routes.add(.patch, "/v1/apikeys/{name}", label: "apikeys", options: [.body, .uninterrupted], on: self.engine) {
            .json(try await self.keys.update($0["name"], with: $0))
        }
        routes.add(
            .post, "/v1/tokens", label: "tokens", teams: .scoped, access: .invoke, options: .body, on: self.engine
        ) {
            let token = try BrowserToken($0, for: $0.agents(self.engine))
            let text = try await token.sealed(in: self.engine.mesh)
            return .json(["token": text, "expires": wallTime(token.expires)], headers: [.cacheControl: "no-store"])
        }
        routes.add(.delete, "/v1/apikeys/{name}", label: "apikeys", options: .uninterrupted) {
            .json(try await self.keys.revoke($0["name"]))
        }
    }

    private func whoami(_ request: RoutedRequest) async throws -> Response {
        let caller = request.credential.caller
        let credential = request.credential
        let added = credential.added.map { other -> JSONValue in
            ["role": .string(other.role.rawValue), "namespace": other.namespace.map(JSONValue.string) ?? .null]
        }
        let fields: [String: JSONValue?] = [
            "id": caller.id.map(JSONValue.string), "role": .string(caller.role.rawValue),
            "agents": caller.agents.map { .array($0.map(JSONValue.string)) },
            "expires": credential.expires.map { .string(wallTime($0)) },
            "requests_per_minute": credential.requestsPerMinute.map(JSONValue.integer),
            "tokens_per_day": caller.tokensPerDay.map(JSONValue.integer),
            "tokens_used_today": try await request.agents(self.engine).budgets.tokensUsedToday().map(JSONValue.integer),
        ]
        let optional: [String: JSONValue?] = [
            "namespace": caller.namespace.map(JSONValue.string),
            "paths": caller.paths.map { .array($0.patterns.map(JSONValue.string)) },
            "namespaces": credential.namespaces.isEmpty
                ? nil : JSONValue.array(credential.namespaces.map(JSONValue.string)),
            "added_roles": added.isEmpty ? nil : JSONValue.array(added),
            "mesh_requests_per_minute": credential.meshRequestsPerMinute.map(JSONValue.integer),
            "user_tokens_per_day": caller.userTokensPerDay.map(JSONValue.integer),
        ]
        return .json(fields.mapValues { $0 ?? .null }.merging(optional.compactMapValues(\.self)) { $1 })
    }
}

extension Routes {
    /// Adds the route that lists all routes with their roles.
    mutating func addList() {
        func entry(_ route: Route) -> JSONValue {
            [
                "method": .string(route.method.rawValue), "path": .string(route.path),
                "roles": route.access == .anyone ? .null : .array(route.roles.map { .string($0.rawValue) }),
                "namespaces": .bool(route.isOpenToTeams), "audited": .bool(RouteAudit(route) != nil),
                "browsers": .bool(route.isOpenToBrowsers), "actor_tokens": .bool(route.isOpenToActorTokens),
            ]
        }
        let own: JSONValue = [
            "method": "GET", "path": "/v1/routes", "roles": ["admin"], "namespaces": false, "audited": false,
            "browsers": false, "actor_tokens": false,
        ]
        let list = self.all.map(entry) + [own]
        self.add(.get, "/v1/routes", label: "routes") { _ in .json(["routes": list]) }
    }
}
