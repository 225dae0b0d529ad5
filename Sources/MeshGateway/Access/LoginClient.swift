internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
package import MeshCore
internal import MeshModels

/// The dashboard's registration with the issuer of the node's JWTs.
package struct LoginClient: Equatable, Sendable {
    /// Which of the provider's tokens a person sends to the API. Many providers' access tokens are opaque.
    package enum Token: String, CaseIterable, Sendable { case id, access }

    /// How the secret is sent. The metadata does not say for which way a client is registered.
    enum Method: String, CaseIterable, Decodable {
        case basic, post
        /// For providers that do not decode the header as RFC 6749 requires.
        case unencoded
    }

    static let timeout = Duration.seconds(10)
    /// The parameters of an authorization request that the node sets.
    package static let ownParameters = [
        "client_id", "code_challenge", "code_challenge_method", "nonce", "redirect_uri", "response_mode",
        "response_type", "scope", "state",
    ]

    /// Nil turns the sign-in off.
    package var id: String?
    package var secretFile: String?
    package var scope: String?
    package var parameters: [String: String] = [:]
    package var token = Token.id

    package init() {}

    /// The file is read for each request, so a new secret needs no restart.
    package func secret() throws(MeshError) -> String? {
        guard let path = self.secretFile else { return nil }
        let lines = String(decoding: try smallFile(at: path, bytesMax: 4 << 10), as: UTF8.self)
            .split(whereSeparator: \.isNewline)
        guard lines.count == 1 else {
            throw MeshError(.invalidArgument, "\(path) must hold the client secret, in one line")
        }
        return String(lines[0])
    }

    /// Google and Cognito refuse `offline_access`. Entra, Okta and Auth0 give no refresh token without it.
    func scope(at issuer: Issuer) -> String {
        let isOffered = issuer.metadata["scopes_supported"]?.array?.contains("offline_access") == true
        return self.scope ?? "openid profile email" + (isOffered ? " offline_access" : "")
    }

    /// Posts a form as this client, and returns the answer. A refusal is `unauthenticated`.
    ///
    /// - Parameter known: nil tries each. A provider may use up a refresh token even when it refuses the client.
    func post(_ form: [String: String], to url: String, by known: Method?) async throws(MeshError) -> (
        JSONValue, Method
    ) {
        func send(_ credentials: [String: String?], basic: String? = nil) async throws(MeshError) -> (UInt, JSONValue) {
            let request = OAuthForm(credentials.merging(form) { $1 }).request(to: url, basic: basic)
            return try await Issuer.send(request, within: Self.timeout)
        }
        let secret: String?
        do { secret = try self.secret() } catch {
            throw MeshError(.unavailable, "the node cannot read its client secret", hint: "check --oidc-secret-file")
        }
        let id = self.id ?? ""
        var status = UInt(0)
        var body = JSONValue.null
        var isUnknown = false
        for method in known.map({ [$0] }) ?? Method.allCases {
            (status, body) =
                switch (method, secret) {
                case (_, nil), (.post, _): try await send(["client_id": id, "client_secret": secret])
                case (.basic, let secret?): try await send([:], basic: OAuthForm.basic(id: id, secret: secret))
                case (.unencoded, let secret?): try await send([:], basic: id + ":" + secret)
                }
            if status == 200 { return (body, method) }
            isUnknown = status == 401 || ["invalid_client", "unauthorized_client"].contains(body["error"]?.string)
            guard isUnknown, secret != nil else { break }
        }
        var reason = OAuthForm.reason(in: body)
        if let secret { reason = reason.replacing(secret, with: "***") }
        reason = reason.isEmpty ? "HTTP \(status)" : printable(String(reason.prefix(400)))
        guard 400..<500 ~= status, status != 408, status != 429 else {
            throw MeshError(.unavailable, "the identity provider failed: \(reason)", hint: "try again later")
        }
        throw MeshError(
            .unauthenticated, "the identity provider refused: \(reason)",
            hint: isUnknown ? "check the node's --oidc-client-id and --oidc-secret-file" : "sign in again")
    }
}
