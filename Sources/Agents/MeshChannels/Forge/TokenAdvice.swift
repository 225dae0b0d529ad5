internal import MeshAPI
internal import MeshAgents
internal import MeshModels

/// What to do about a token that the forge has refused.
///
/// GitHub gives the same 403 or 404 to an account without access, and to a token that lacks its account's access.
struct TokenAdvice {
    private static let permissions =
        "write access to contents, issues and pull requests, and read access to actions and commit statuses"
    private static let classic = "a classic token with the scope repo"
    private static let giteaScopes = "the scopes write:issue and write:repository"

    let source: TicketSource
    /// Those of GitHub's classic token. A fine-grained token has none.
    let scopes: [String]

    var forWrongToken: String {
        let token = self.source.forge.token
        let place = token.reference.map { "store it with 'meshnode secrets set \($0.name)'" } ?? "put it into \(token)"
        return "make \(self.isGitHub ? Self.classic : "a token with \(Self.giteaScopes)"), and \(place)"
    }

    var forHiddenRepository: String {
        let settings = "check config.url and config.repositories"
        if self.isFineGrained { return "\(settings); \(self.reach)" }
        if self.isGitHub, !self.scopes.contains("repo") { return "\(settings), and give the token the scope repo" }
        return "\(settings), and let the token's account write to \(self.source.repository)"
    }

    var forReader: String {
        guard self.isFineGrained else { return "add that account as a collaborator with write access" }
        return "give that account write access; \(self.reach)"
    }

    /// `permission` is what GitHub names as needed.
    func forRefusal(needing permission: String?) -> String {
        let access = "let its account write to \(self.source.repository)"
        guard self.isGitHub else { return "give the token \(Self.giteaScopes), and \(access)" }
        guard self.isFineGrained else {
            return "give the token the scope repo, and \(access); if \(self.owner) has single sign-on, authorize the "
                + "token for it; if it forbids classic tokens, make a fine-grained one with \(Self.permissions)"
        }
        return "give the token \(permission.map { "the permission \($0)" } ?? Self.permissions); \(self.reach)"
    }

    private var isGitHub: Bool { self.source.forge.kind == .github }
    private var isFineGrained: Bool { self.isGitHub && self.scopes.isEmpty }
    private var owner: Substring { self.source.repository.prefix { $0 != "/" } }

    private var reach: String {
        "a fine-grained token must have \(self.owner) as its resource owner, include \(self.source.repository), and "
            + "not be waiting for approval; an account that is only a collaborator needs \(Self.classic) instead"
    }
}
