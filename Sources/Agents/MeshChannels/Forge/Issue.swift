internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshRuns

/// An issue, or the part of a pull request that both forges list among the issues.
struct Issue {
    var number: Int
    var title: String
    var body: String
    var author: String
    var url: String
    var isOpen: Bool
    var isPull: Bool
    /// In the forge's seconds since 1970.
    var updated: Int
    var commentCount: Int
    private var labels: [String]

    init(_ json: JSONValue) {
        self.number = json["number"]?.integer ?? 0
        self.title = json.string(at: "title")
        self.body = json["body"]?.string ?? ""
        // Gitea attributes an imported issue to the person who imported it.
        let isImported = json["original_author"]?.string?.isEmpty == false
        self.author = isImported ? "a user of another server" : json["user"]?["login"]?.string ?? ""
        self.url = json.string(at: "html_url")
        self.isOpen = json["state"] == "open"
        self.isPull = json["pull_request"]?.object != nil
        self.updated = json["updated_at"]?.forgeTime ?? 0
        self.commentCount = json["comments"]?.integer ?? 0
        self.labels = (json["labels"]?.array ?? []).map { ($0["name"] ?? $0).text.lowercased() }
    }

    func has(label: String) -> Bool { self.labels.contains(label.lowercased()) }

    var textDigest: String { digest(self.title, self.body) }
}

extension JSONValue {
    /// A time in RFC 3339 as seconds since 1970. Gitea writes it in its own time zone.
    var forgeTime: Int? {
        guard let text = self.string, text.utf8.count <= 35 else { return nil }
        return (try? Date(text, strategy: .iso8601)).map { Int($0.timeIntervalSince1970) }
    }
}
