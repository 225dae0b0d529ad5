internal import MeshAPI
internal import MeshModels
internal import NIOHTTP1

/// A person in Slack. Without the scope `users:read`, only the id is known.
struct SlackMember {
    /// Slack repeats an event that is not acknowledged within three seconds.
    private static let timeout = Duration.milliseconds(1_500)
    private static let nameLengthMax = 80

    let id: String
    private(set) var name: String?
    /// The ids of the person's workspace and organization.
    private(set) var homes: [String] = []

    init(id: String) { self.id = id }

    /// Asks Slack. A failure must not cost the message, so it leaves only the id.
    init(_ id: String, from api: SlackAPI, using http: OutboundClient) async {
        self.id = id
        let answer = try? await api.call(.GET, "users.info", ["user": id], within: Self.timeout, using: http)
        guard let user = answer?["user"] else { return }
        let names = [user["profile"]?["real_name"], user["real_name"], user["profile"]?["display_name"], user["name"]]
        self.name = names.compactMap { $0?.string }.map(Self.plain).first { !$0.isEmpty }
        self.homes = [user["team_id"], user["enterprise_user"]?["enterprise_id"]].compactMap { $0?.string }
    }

    /// It has the id in the form of a mention, since two people may have one name, and messages mention people so.
    var label: String { self.name.map { "\($0) (<@\(self.id)>)" } ?? "<@\(self.id)>" }

    /// People choose their names, so one must not look like another person's label.
    private static func plain(_ name: String) -> String {
        let words = name.filter { $0 != "<" && $0 != ">" }.split(whereSeparator: \.isWhitespace)
        return String(words.joined(separator: " ").prefix(self.nameLengthMax))
    }
}
