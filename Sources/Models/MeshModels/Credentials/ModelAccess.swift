internal import MeshAPI
internal import MeshDocuments

/// How a chat or embedding model's requests are authenticated: a key or a renewed token, and headers.
struct ModelAccess: Sendable {
    indirect enum Credential: Sendable {
        case key(APIKey.Source)
        case oauth(OAuthClient)
        case command(TokenCommand)
    }

    var credential: Credential?
    private(set) var headers = RequestHeaders()
    private var providersHeader = "Authorization"

    /// For a model that the mesh serves.
    init() {}

    init(_ fields: FieldReader, provider: (any Provider)?, at url: Endpoint) throws {
        var given = try APIKey.Source(in: fields, sentTo: [url]).map(Credential.key)
        for key in ["oauth", "token"] where try fields.has(key) {
            let renewed = try fields.newer(key) { () -> Credential in
                guard given == nil else {
                    throw fields.error(
                        key, "cannot be combined with another credential",
                        hint: "keep one of api_key, api_key_env, api_key_file, oauth and token")
                }
                return try key == "oauth"
                    ? .oauth(OAuthClient(fields, for: url)) : .command(TokenCommand(fields.requiredSection(key)))
            }
            given = renewed ?? given
        }
        self.credential = given ?? provider?.defaultKeyVariable(at: url.host).map { .key(.environment($0)) }
        self.headers = try fields.newer("headers") { try RequestHeaders(fields, sentTo: url) } ?? RequestHeaders()
        self.providersHeader = provider?.keyHeader ?? "Authorization"
    }

    /// A token is a bearer token also where keys have a header of their own.
    var keyHeader: String {
        guard case .key? = self.credential else { return self.headers.keyHeader ?? "Authorization" }
        return self.headers.keyHeader ?? self.providersHeader
    }

    /// Equal for requests that a provider counts together. It is stored only as a digest.
    var identity: [String] {
        let headers = self.headers.values.values.filter { $0.contains("${") }.sorted()
        return switch self.credential {
        case .key(.request(let key)): [key.value]
        case .key(let source): [source.description]
        case .oauth(let client): client.identity
        case .command(let command): command.identity
        case nil: headers + self.headers.secrets.map(\.description).sorted()
        }
    }

    /// For a refusal by the server. Nil without a credential.
    var hint: String? {
        switch self.credential {
        case .key(let source): "check the key in \(source)"
        case .oauth: "check oauth.scope, and that the client may use the model"
        case .command: "check token.command on every node, and that its account may use the model"
        case nil: nil
        }
    }
}
