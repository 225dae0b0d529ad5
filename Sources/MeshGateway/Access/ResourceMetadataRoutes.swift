internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// Names the issuer of this node's JWTs to OAuth clients, such as those of MCP (RFC 9728).
struct ResourceMetadataRoutes: RouteGroup {
    static let path = "/.well-known/oauth-protected-resource"

    let issuer: String?

    func register(in routes: inout Routes) {
        for resource in ["", "/mcp"] {
            routes.add(.get, Self.path + resource, label: "oauth_metadata", access: .anyone) { request in
                guard let issuer = self.issuer else {
                    throw MeshError(
                        .notFound, "this node accepts no JWTs", hint: "use an API key, or start it with --jwt-issuer")
                }
                // Clients ask for every scope that is listed here.
                let metadata: JSONValue = [
                    "resource": .string(request.origin + resource), "resource_name": "meshnode",
                    "authorization_servers": [.string(issuer)], "bearer_methods_supported": ["header"],
                    "scopes_supported": [.string(JWTVerifier.defaultScope)],
                ]
                return .json(metadata)
            }
        }
    }
}
