internal import MeshDocuments
internal import MeshModels

/// The `oauth` of an MCP server: credentials for the client credentials grant (RFC 6749, 4.4).
struct OAuthClient: Sendable, Decodable {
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

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.id = try fields.required("client_id")
        guard let secret = try APIKey.Source(in: fields, named: "client_secret") else {
            throw decoder.error("needs client_secret_env or client_secret_file")
        }
        self.secret = secret
        switch (try fields.optional("issuer", as: Endpoint.self), try fields.optional("token_url", as: Endpoint.self)) {
        case (let issuer?, nil): self.authority = .issuer(issuer)
        case (nil, let url?): self.authority = .tokenURL(url)
        default:
            throw decoder.error(
                "needs either issuer or token_url", hint: "name the authorization server that the credentials are for")
        }
        self.scope = try fields.optional("scope")
    }

    /// Equal for clients that get the same tokens.
    var identity: [String] {
        let url =
            switch self.authority {
            case .issuer(let url), .tokenURL(let url): url
            }
        return [self.id, self.secret.description, url.url, self.scope ?? ""]
    }
}
