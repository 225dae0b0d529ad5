package import MeshModels

/// What the rule `{ticket: true}` opens for the session of a ticket: its repository, and one branch there.
package struct TicketRepository: Sendable {
    /// The clone URL, ending in `.git`.
    package var url: String
    package var branch: String
    package var token: APIKey.Source
    /// Whether the host may have an address that is not public.
    package var allowsPrivate: Bool
    package var ownCommits: any OwnCommitStore

    package init(url: String, branch: String, token: APIKey.Source, allowsPrivate: Bool, ownCommits: any OwnCommitStore)
    {
        self.url = url
        self.branch = branch
        self.token = token
        self.allowsPrivate = allowsPrivate
        self.ownCommits = ownCommits
    }
}
