package import MeshAPI

/// A caller whose budget a run counts against, with its limits when it was last seen. This is a stored format.
package struct Payer: Codable, Equatable, Sendable {
    /// Its `Caller.id`.
    package var id: String
    package var tokensPerDay: Int?
    package var userTokensPerDay: Int?

    private enum CodingKeys: String, CodingKey {
        case id
        case tokensPerDay = "tokens_per_day"
        case userTokensPerDay = "user_tokens_per_day"
    }

    /// Nil for the admin token.
    package init?(_ caller: Caller) { self.init(caller.id, caller.tokensPerDay, caller.userTokensPerDay) }

    package init?(_ id: String?, _ tokensPerDay: Int?, _ userTokensPerDay: Int?) {
        guard let id else { return nil }
        self.id = id
        self.tokensPerDay = tokensPerDay
        self.userTokensPerDay = userTokensPerDay
    }

    package var hasBudget: Bool { self.tokensPerDay ?? self.userTokensPerDay != nil }

    /// Who can raise one of its limits, and how.
    package func raise(_ field: String) -> String {
        // No key's name has a colon.
        guard !self.id.contains(":") else { return "the token's issuer can raise the claim meshnode_\(field)" }
        return "an admin without a namespace can raise it with 'meshnode apikey update \(self.id.prefix { $0 != "~" }) "
            + "--\(field.replacing("_", with: "-")) COUNT'"
    }

    package func isOwner(of key: JSONValue) -> Bool { (key["owner"] ?? key["name"])?.string == self.id }
}
