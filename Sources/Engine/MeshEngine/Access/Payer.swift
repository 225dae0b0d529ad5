package import MeshAPI

/// A caller whose budget a run counts against, with its limits when it was last seen. This is a stored format.
package struct Payer: Codable, Equatable, Sendable {
    /// Its `Caller.id`.
    package var id: String
    var tokensPerDay: Int?
    var userTokensPerDay: Int?

    private enum CodingKeys: String, CodingKey {
        case id
        case tokensPerDay = "tokens_per_day"
        case userTokensPerDay = "user_tokens_per_day"
    }

    /// Nil for the admin token.
    package init?(_ caller: Caller) { self.init(caller.id, caller.tokensPerDay, caller.userTokensPerDay) }

    init?(_ id: String?, _ tokensPerDay: Int?, _ userTokensPerDay: Int?) {
        guard let id else { return nil }
        self.id = id
        self.tokensPerDay = tokensPerDay
        self.userTokensPerDay = userTokensPerDay
    }

    var hasBudget: Bool { self.tokensPerDay ?? self.userTokensPerDay != nil }

    /// With the limits that its API key has now. The mesh does not know those of a JWT.
    func current(in mesh: any MeshClient) -> Payer {
        guard let key = self.key(in: mesh), self.isOwner(of: key) else { return self }
        var payer = self
        payer.tokensPerDay = key["tokensPerDay"]?.integer
        payer.userTokensPerDay = key["userTokensPerDay"]?.integer
        return payer
    }

    /// Who can raise one of its limits, and how.
    func raise(_ field: String) -> String {
        // No key's name has a colon.
        guard !self.id.contains(":") else { return "the token's issuer can raise the claim meshnode_\(field)" }
        return "an admin without a namespace can raise it with 'meshnode apikey update \(self.id.prefix { $0 != "~" }) "
            + "--\(field.replacing("_", with: "-")) COUNT'"
    }

    /// Throws if its API key was revoked, or another key has taken the name.
    package func checkIsNotRevoked(in mesh: any MeshClient) throws(AccessError) {
        guard let key = self.key(in: mesh), key["revoked"] != nil || !self.isOwner(of: key) else { return }
        throw AccessError(
            .forbidden, "the API key '\(self.id)', which applied the schedule, was revoked or has lost its name",
            hint: "apply the schedule again, or start its worker, with another key")
    }

    private func key(in mesh: any MeshClient) -> JSONValue? {
        mesh.definition(named: "apikey/" + self.id.prefix { $0 != "~" })?.json
    }

    private func isOwner(of key: JSONValue) -> Bool { (key["owner"] ?? key["name"])?.string == self.id }
}
