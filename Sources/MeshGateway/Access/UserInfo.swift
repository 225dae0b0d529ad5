internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import NIOHTTP1

/// The groups that an identity provider gives only at its UserInfo endpoint. They follow the token of a sign-in.
struct UserInfo: SealedClaims {
    static let prefix = "mnu_"

    /// The digest of the JWT that they belong to.
    private var token: String
    private var values: [String: [String]]

    /// Nil if the token has all claims of the mapping, or the provider has no more to say.
    init?(for token: String, claims: JSONValue, accessToken: String?, mapping: ClaimMapping, at issuer: Issuer)
        async throws
    {
        let missing = mapping.missingClaims(in: claims)
        guard !missing.isEmpty, let accessToken, let url = try? issuer.endpoint("userinfo_endpoint") else { return nil }
        var request = HTTPClientRequest(url: url)
        request.headers = [
            "Authorization": "Bearer " + accessToken, "Accept": "application/json", "User-Agent": "meshnode",
        ]
        let (status, body) = try await Issuer.send(request, within: LoginClient.timeout)
        guard status < 500, status != 429 else {
            throw MeshError(
                .unavailable, "the identity provider's UserInfo failed with HTTP \(status)", hint: "try again later")
        }
        // OpenID Connect Core, 5.3.2: claims about another subject must not be used.
        guard status == 200, body["sub"] != nil, body["sub"] == claims["sub"] else { return nil }
        self.token = digest(token)
        self.values = Dictionary(missing.map { ($0, mapping.meaningfulValues(of: $0, in: body)) }) { $1 }
    }

    func adding(to claims: JSONValue, of token: String) -> JSONValue {
        guard self.token == digest(token), var all = claims.object else { return claims }
        for (name, values) in self.values { all[name] = .array(values.map(JSONValue.string)) }
        return .object(all)
    }
}
