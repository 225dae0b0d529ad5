internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
package import MeshModels
internal import MeshRuns
internal import MeshSandbox

/// The `config` of a channel of the type `gitea` or `github`.
package struct ForgeSettings: Sendable {
    package enum Kind: String, Sendable { case gitea, github }

    private static let repositoriesMax = 100
    /// A session's name has the repository's, and at most 128 bytes.
    private static let nameBytesMax = 110
    /// The channel itself decides about all of this.
    private static let rules = ["events", "when", "session", "user", "labels", "input", "base", "rate_limit"]

    package let kind: Kind
    /// The address of the web pages and of git, without a final slash.
    package let site: String
    package let api: String
    package let token: APIKey.Source
    /// `OWNER/NAME`, in lower case.
    package let repositories: [String]
    /// Logins in lower case, as both forges compare them.
    package let users: Set<String>
    package let label: String
    package let poll: Duration
    /// Whether a sandbox may reach the forge, and a download its storage, at an address that is not public.
    package let allowsPrivate: Bool

    init(_ kind: Kind, channel: FieldReader) throws {
        if let rule = Self.rules.first(where: channel.lists) {
            throw channel.error(
                rule, "does not apply to a \(kind) channel",
                hint: "remove it; config.label and config.users say which issues the agent gets")
        }
        let config = try channel.requiredSection("config")
        self.kind = kind
        (self.site, self.api) = try Self.addresses(of: kind, in: config)
        // git goes to the site, and GitHub's API has another host.
        self.token =
            try config.secret("token", sentTo: [self.api, self.site]).map(APIKey.Source.stored)
            ?? config.channelSecret("token", sentTo: nil)
        self.repositories = try Self.names(
            "repositories", in: config, parts: 2, like: "[team/shop], without a URL or .git")
        guard self.repositories.count <= Self.repositoriesMax else {
            throw config.error("repositories", "has more than \(Self.repositoriesMax) entries")
        }
        self.users = Set(try Self.names("users", in: config, parts: 1, like: "[ann, bob], with logins and without @"))
        self.label = try config.optional("label") ?? "agent"
        guard !self.label.isEmpty else { throw config.error("label", "is empty", hint: "remove it to get 'agent'") }
        self.poll = try config.duration("poll", in: .milliseconds(100) ... .seconds(3_600)) ?? .seconds(15)
        self.allowsPrivate =
            try config.optional("private")
            ?? (config.namespaceOfDocument == nil || SandboxNetwork.isPrivate(url: self.site))
    }

    /// `url` may be the address of the site or that of its API.
    private static func addresses(of kind: Kind, in config: FieldReader) throws -> (site: String, api: String) {
        let given: Endpoint =
            kind == .gitea ? try config.required("url") : try config.optional("url") ?? Endpoint("https://github.com")
        guard given.url == given.location else {
            throw config.error("url", "has a query", hint: "write it like https://git.example.com")
        }
        let suffix = kind == .gitea ? "/api/v1" : "/api/v3"
        var site = given.location
        while site.hasSuffix("/") { site.removeLast() }
        if site.hasSuffix(suffix) { site.removeLast(suffix.count) }
        guard kind == .github,
            site.hasSuffix(".ghe.com") || ["//github.com", "//api.github.com"].contains(where: site.hasSuffix)
        else { return (site, site + suffix) }
        site = site.replacing("://api.", with: "://")
        return (site, site.replacing("://", with: "://api."))
    }

    private static func names(_ key: String, in config: FieldReader, parts: Int, like example: String) throws
        -> [String]
    {
        let names = try config.required(key, as: [String].self).map { $0.lowercased() }
        guard !names.isEmpty else { throw config.error(key, "is empty", hint: "write it like \(example)") }
        for (index, name) in names.enumerated() {
            // A GitHub App's login ends like this.
            let plain = parts == 1 && name.hasSuffix("[bot]") ? name.dropLast(5) : name[...]
            let words = plain.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
            guard words.count == parts, name.utf8.count <= Self.nameBytesMax, !name.hasSuffix(".git"),
                words.allSatisfy({ $0.isIdentifier(bytesMax: 100, punctuation: "_.-") && $0 != "." && $0 != ".." })
            else {
                throw config.error(key, "has '\(printable(name.clipped(to: 80)))'", hint: "write it like \(example)")
            }
            guard !names[..<index].contains(name) else { throw config.error(key, "has '\(name)' twice") }
        }
        return names
    }

    package func admits(_ login: String) -> Bool { self.users.contains(login.lowercased()) }
}
