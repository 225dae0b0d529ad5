internal import CDashboard
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAgents
internal import MeshCore
public import MeshEngine
internal import NIOCore

/// The dashboard's files, and the graphs that it draws. The files hold no data, so they need no credentials.
public struct DashboardRoutes: RouteGroup {
    /// Only this node's files and API. Trusted types make the browser refuse to parse any string as HTML.
    private static let policy = """
        default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
        base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
        trusted-types 'none'
        """

    private static let mediaTypes: [Substring: String] = [
        "html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml",
        "yaml": "application/yaml",
    ]

    /// Where the identity provider sends a person back to.
    static let callbackPath = "/ui/callback"

    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        // The router writes the empty segment of `/ui/` as `%`.
        for path in ["/ui", "/ui/%"] {
            routes.add(.get, path, label: "ui", access: .anyone) { _ in try Self.file("index.html") }
        }
        routes.add(.get, Self.callbackPath, label: "ui", access: .anyone, options: .unreadQuery) { _ in
            try Self.file("index.html")
        }
        routes.add(.get, "/ui/{file}", label: "ui", access: .anyone) { try Self.file($0["file"]) }
        routes.add(.get, "/v1/agents/{name}/graph", label: "agents", teams: .scoped, access: .read, on: self.engine) {
            .json(try Workflows(service: $0.agents(self.engine)).graph(of: $0["name"]))
        }
    }

    private static func file(_ name: String) throws -> Response {
        // The table holds C strings, which live as long as the process.
        guard !name.utf8.contains(0),
            let text = unsafe meshnode_dashboard_file(name).map({ unsafe String(cString: $0) }),
            let type = self.mediaTypes[name.split(separator: ".").last ?? ""]
        else {
            throw MeshError(.notFound, "the dashboard has no file '\(name.prefix(64))'", hint: "open /ui")
        }
        let headers: HTTPFields = [
            .contentType: "\(type); charset=utf-8", .contentSecurityPolicy: self.policy,
            .xContentTypeOptions: "nosniff", .cacheControl: "no-cache",
        ]
        return Response(status: .ok, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(string: text)))
    }
}
