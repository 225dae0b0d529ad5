internal import MeshAPI
package import MeshDocuments

/// The `oauth` of an MCP server or a model: credentials for the client credentials grant (RFC 6749, 4.4).
package struct OAuthClient: Sendable {
    /// Where the secret may go. The definition says so, because an MCP server could name any authorization server.
    enum Authority: Sendable {
        case issuer(Endpoint)
        case tokenURL(Endpoint)
    }

    let id: String
    let secret: APIKey.Source
    let authority: Authority
    /// Nil for the scopes that the MCP server asks for.
    let scope: String?
    /// RFC 8707. Empty to send none, and nil for the MCP server's own name.
    let resource: String?
    let audience: String?

    /// Reads the field `oauth`. A token is worth as much as the secret, so a stored one must be bound to `server` too.
    package init(_ parent: FieldReader, for server: Endpoint) throws {
        let fields = try parent.requiredSection("oauth")
        self.id = try fields.required("client_id")
        let tokenURL = try fields.optional("token_url", as: Endpoint.self)
        let urls = [server, tokenURL].compactMap(\.self)
        guard let secret = try APIKey.Source(in: fields, named: "client_secret", sentTo: urls) else {
            throw parent.error(
                "oauth", "needs client_secret_env or client_secret_file, or client_secret: ${secret:NAME}")
        }
        self.secret = secret
        switch (try fields.optional("issuer", as: Endpoint.self), tokenURL) {
        case (let issuer?, nil): self.authority = .issuer(issuer)
        case (nil, let url?): self.authority = .tokenURL(url)
        default:
            throw parent.error(
                "oauth", "needs either issuer or token_url",
                hint: "name the authorization server that the credentials are for")
        }
        self.scope = try fields.optional("scope")
        self.audience = try fields.optional("audience")
        let resource: JSONValue? = try fields.optional("resource")
        guard resource == nil || resource == false || resource?.string != nil else {
            throw fields.error("resource", "must be a URI, or false to send none")
        }
        self.resource = resource.map { $0.string ?? "" }
    }

    /// Equal for clients that get the same tokens, and may send them to the same servers.
    package var identity: [String] {
        let url =
            switch self.authority {
            case .issuer(let url), .tokenURL(let url): url
            }
        return [self.id, self.secret.description, url.url, self.scope ?? "", self.resource ?? "-", self.audience ?? ""]
            + (self.secret.reference?.destinations ?? [])
    }
}
