package import MeshAPI
package import MeshJournal

extension Payer {
    /// With the limits that its API key has now. The mesh does not know those of a JWT.
    func current(in mesh: any MeshClient) -> Payer {
        guard let key = self.key(in: mesh), self.isOwner(of: key) else { return self }
        var payer = self
        payer.tokensPerDay = key["tokensPerDay"]?.integer
        payer.userTokensPerDay = key["userTokensPerDay"]?.integer
        return payer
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
}
