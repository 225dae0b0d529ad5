internal import MeshAPI
internal import MeshAgents
internal import MeshRuns
internal import NIOHTTP1

/// Finds the mistakes in a channel's settings that polling alone would not show.
struct SetupCheck {
    let client: ForgeClient
    /// An issue has had the label, which may belong to the organization.
    let hasSeenLabel: Bool

    private var source: TicketSource { self.client.source }

    /// Throws if the repository cannot be read at all.
    func troubles() async throws -> [ChannelTrouble] {
        let repository = try await self.repository()
        if !self.client.isGitHub { self.client.created = repository["created_at"]?.forgeTime ?? 0 }
        var troubles: [ChannelTrouble] = []
        if let scopes = self.client.scopes, !scopes.isEmpty, !scopes.contains("repo"), !scopes.contains("public_repo") {
            troubles.append(ChannelTrouble(text: "the token lacks the scope repo", fix: "make a token with that scope"))
        }
        if repository["archived"] == true {
            troubles.append(
                ChannelTrouble(text: "the repository is archived", fix: "remove it from config.repositories"))
        } else if repository["permissions"]?["push"] == false {
            troubles.append(
                ChannelTrouble(
                    text: "the token's account cannot write to the repository",
                    fix: self.client.advice.forReader))
        } else if !self.client.isGitHub {
            troubles += try await self.lackingScopes()
        } else if self.client.scopes?.isEmpty != false, (try? await self.client.refusesPushes()) == true {
            troubles.append(
                ChannelTrouble(
                    text: "the token cannot push to the repository", fix: self.client.advice.forRefusal(needing: nil)))
        }
        if try await !self.hasLabel() {
            troubles.append(
                ChannelTrouble(
                    text: "the repository has no label '\(printable(self.source.forge.label))'",
                    fix:
                        "create it at \(self.source.forge.site)/\(self.source.repository)/labels, or change config.label"
                ))
        }
        return troubles
    }

    /// A proxy in front of GitHub may serve the API at `url` itself.
    private func repository() async throws -> JSONValue {
        let forge = self.source.forge
        do { return try await self.client.get("") } catch let failure as ForgeFailure
            where failure.cause == .status(404) && self.client.isGitHub && self.client.root == forge.site + "/api/v3"
        {
            self.client.root = forge.site
            if let found = try? await self.client.get(""), found["full_name"] != nil { return found }
            self.client.root = forge.api
            throw failure
        }
    }

    /// Gitea checks a token's scope before it looks for the object, and no object has the number 0.
    private func lackingScopes() async throws -> [ChannelTrouble] {
        for path in ["/issues/comments/0", "/pulls/0"] {
            do { try await self.client.send(.PATCH, path, ["body": "-"]) } catch let failure as ForgeFailure
                where !failure.stopsPoll
            {
                guard failure.cause == .status(403) else { continue }
                let scope = path == "/pulls/0" ? "write:repository" : "write:issue"
                return [ChannelTrouble(text: "the token lacks the scope \(scope)", fix: failure.trouble.fix)]
            }
        }
        return []
    }

    private func hasLabel() async throws -> Bool {
        let label = self.source.forge.label.lowercased()
        func isListed(at path: String) async throws -> Bool {
            try await self.client.list(path).items.contains { $0.string(at: "name").lowercased() == label }
        }
        if try await isListed(at: "/labels") { return true }
        guard !self.client.isGitHub else { return false }
        // The labels of an organization need a scope that the token may lack.
        do { return try await isListed(at: "/orgs/\(self.source.repository.prefix { $0 != "/" })/labels") } catch let
            failure as ForgeFailure where !failure.stopsPoll
        {
            return failure.cause == .status(403) && self.hasSeenLabel
        }
    }
}
