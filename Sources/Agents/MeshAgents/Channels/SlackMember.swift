internal import MeshAPI

/// A person in Slack. Without the scope `users:read`, only the id is known.
struct SlackMember {
    private static let nameLengthMax = 80

    let id: String
    private(set) var name: String?
    /// The ids of the person's workspace and organization.
    private(set) var homes: [String] = []

    init(id: String) { self.id = id }

    /// Reads the `user` in an answer of `users.info`.
    init(id: String, profile user: JSONValue) {
        self.id = id
        let names = [user["profile"]?["real_name"], user["real_name"], user["profile"]?["display_name"], user["name"]]
        self.name = names.compactMap { $0?.string }.map(Self.plain).first { !$0.isEmpty }
        self.homes = [user["team_id"], user["enterprise_user"]?["enterprise_id"]].compactMap { $0?.string }
    }

    /// It has the id in the form of a mention, since two people may have one name, and messages mention people so.
    var label: String { self.name.map { "\($0) (<@\(self.id)>)" } ?? "<@\(self.id)>" }

    /// Marks each line that has something like a label as a quotation, so that nobody can write as another person.
    static func quotingLabels(in text: Substring) -> String {
        var quoted = ""
        var rest = text
        while !rest.isEmpty {
            let end = rest.firstIndex(where: \.isNewline).map(rest.index(after:)) ?? rest.endIndex
            let line = rest[..<end]
            quoted += (!line.hasPrefix("> ") && self.hasLabel(line) ? "> " : "") + line
            rest = rest[end...]
        }
        return quoted
    }

    /// Whether a colon follows a mention, with no word between them.
    private static func hasLabel(_ line: Substring) -> Bool {
        line.unicodeScalars.split(separator: "<").contains { part in
            guard part.first == "@" else { return false }
            return part.drop { $0 != ">" }.prefix { !$0.properties.isAlphabetic }.contains(":")
        }
    }

    /// People choose their names, so one must not look like another person's label.
    private static func plain(_ name: String) -> String {
        let words = String(name.unicodeScalars.filter { !"<>@:".unicodeScalars.contains($0) })
            .split(whereSeparator: \.isWhitespace)
        return String(words.joined(separator: " ").prefix(self.nameLengthMax))
    }
}
