internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal

/// Finds out who sends a request to one listener, and whether that caller may use the route.
struct Authenticator: Sendable {
    let policy: AccessPolicy
    /// Nil trusts every request.
    let token: BearerToken?
    let hasTLS: Bool

    /// A page gets this too, when its token is missing or is too damaged to be recognized.
    private static let credentialHint =
        "a web page needs a token that its backend creates with POST /v1/tokens, and must never hold a key; "
        + "a server sends 'Authorization: Bearer' with an API key, or with the content of DATA/admin.token"

    static let missingCredential = MeshError(
        .unauthenticated, "this listener requires a token", hint: Self.credentialHint)

    func lacksCredential(_ headers: HTTPFields) -> Bool { self.token != nil && !headers.contains(.authorization) }

    /// A WebSocket whose first frame may bring the credential begins as an anonymous caller.
    func credential(of request: Request, on route: Route) async throws -> Credential {
        guard route.options.contains(.tokenInFrame), self.lacksCredential(request.headers),
            request.headers.contains(.upgrade)
        else { return try await self.credential(of: request, for: route.access) }
        return Credential(caller: .anonymous)
    }

    /// On a route for anyone, credentials that are missing or wrong make an anonymous caller.
    func credential(of request: Request, for access: Route.Access) async throws -> Credential {
        do {
            let credential = try await self.credential(of: request)
            if let chosen = request.headers[.namespace], chosen != credential.caller.namespace {
                throw AccessError(
                    .forbidden, "this credential cannot choose the namespace '\(printable(String(chosen.prefix(64))))'",
                    hint: "leave out Meshnode-Namespace, which is for a JWT that grants several")
            }
            return access == .anyone && credential.caller.browser != nil ? Credential(caller: .anonymous) : credential
        } catch {
            if access == .anyone { return Credential(caller: .anonymous) }
            var failure = HTTPFailure(unexpected: error)
            if self.policy.jwt != nil, failure.status == .unauthorized || failure.status == .forbidden {
                failure.headers[.wwwAuthenticate] = self.challenge(to: request, failure.status)
            }
            throw failure
        }
    }

    /// Those of the credential's callers that may use the route. There is at least one.
    func admit(_ credential: Credential, to route: Route) async throws -> [Caller] {
        if !route.options.contains(.whileJoining) { try self.policy.requireJoined() }
        guard route.access != .anyone else { return [credential.caller] }
        if let browser = credential.caller.browser, !route.isOpen(to: browser) {
            let reach = browser.chat == nil ? "its own actors and their runs" : "its own conversation"
            throw AccessError(
                .forbidden, "a browser's token may not use \(route.method.rawValue) \(route.path)",
                hint: "it reaches only \(reach); let the application's backend do this")
        }
        if !route.options.contains(.uncounted) { try await self.policy.count(credential) }
        return try self.callers(of: credential, on: route)
    }

    /// The part of `admit` that concerns roles and namespaces.
    func callers(of credential: Credential, on route: Route) throws -> [Caller] {
        let roles = route.roles
        let admitted = credential.callers(for: route).filter {
            (roles.contains($0.role) || $0.paths != nil && route.isOpenToPaths)
                && ($0.namespace == nil || route.isOpenToTeams)
        }
        guard admitted.isEmpty else { return admitted }
        try route.admit(credential.caller)
        throw AccessError(
            .forbidden,
            "the role \(credential.caller.role.rawValue) may not use \(route.method.rawValue) \(route.path)",
            hint: "it needs one of these roles: \(roles.map(\.rawValue).joined(separator: ", "))"
                + (route.isOpenToPaths ? "; or an invoker's key with paths" : ""))
    }

    /// The node's URL, without a path, as this request's client reaches it.
    func baseURL(of request: Request) -> String {
        let isPlain = { (character: Character) in
            character.isASCII && (character.isLetter || character.isNumber || "-._:[]".contains(character))
        }
        let host = request.head.authority.flatMap { !$0.isEmpty && $0.allSatisfy(isPlain) ? $0 : nil }
        let isSecure = self.hasTLS || request.headers[.forwardedProto] == "https"
        return self.policy.publicURL ?? (isSecure ? "https://" : "http://") + (host ?? "localhost")
    }

    private func credential(of request: Request) async throws -> Credential {
        // Also on a listener that trusts every request, so that a page behaves there as it will in production.
        if let offered = request.headers[.authorization].flatMap(BearerToken.offered),
            offered.hasPrefix(BrowserToken.prefix),
            let keys = self.policy.keys
        {
            try self.policy.requireJoined()
            return try await BrowserToken.credential(for: offered, keys: keys)
        }
        guard let token = self.token else { return .admin }
        guard let header = request.headers[.authorization] else { throw Self.missingCredential }
        if let offered = BearerToken.offered(in: header) {
            if token.matches(offered) { return .admin }
            if let keys = self.policy.keys, offered.hasPrefix(APIKeys.prefix) {
                try self.policy.requireJoined()
                return try keys.credential(for: offered)
            }
            if let jwt = self.policy.jwt, offered.contains(".") {
                let credential = try await jwt.credential(
                    for: offered, choosing: request.headers[.namespace], in: self.policy.namespaces?.mesh)
                if ([credential.caller] + credential.added).contains(where: { $0.namespace != nil }) {
                    try await self.policy.namespaces?.mesh.awaitMesh()
                }
                return credential
            }
        }
        throw MeshError(.unauthenticated, "the token is not valid for this node", hint: Self.credentialHint)
    }

    /// Tells an OAuth client where to get a token (RFC 6750, RFC 9728).
    private func challenge(to request: Request, _ status: HTTPResponse.Status) -> String {
        let metadata =
            self.baseURL(of: request) + ResourceMetadataRoutes.path + (request.uri.path == "/mcp" ? "/mcp" : "")
        let scope = self.policy.jwt?.mapping.scope.map { #", scope="\#($0)""# } ?? ""
        let error = status == .forbidden ? "insufficient_scope" : "invalid_token"
        return #"Bearer realm="meshnode", resource_metadata="\#(metadata)""# + scope
            + (request.headers[.authorization] == nil ? "" : #", error="\#(error)""#)
    }
}

extension HTTPField.Name {
    static let namespace = Self("Meshnode-Namespace") ?? .eTag
}
