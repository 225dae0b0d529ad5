internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshWorkspaces

/// What a `SKILL.md` says: YAML between two lines of `---`, and then the instructions.
struct Skill: Sendable {
    private static let descriptionLengthMax = 1_024
    private static let bodyBytesMax = 48 << 10
    private static let listedMax = 50

    /// Relative to the mount point of the skills.
    let directory: WorkPath
    let description: String
    /// What the model gets when it loads the skill.
    let instructions: String
    /// False if it has `disable-model-invocation`.
    let isOffered: Bool

    /// Nil if it cannot be used. Like other clients, this accepts a bad name, and an unquoted colon in a value.
    init?(
        named name: String, in directory: WorkPath, _ bytes: [UInt8], beside files: [WorkPath], warnings: inout [String]
    ) {
        let lines: [String]
        do { lines = try TextEncoding.decode(bytes).withLineFeeds.lines } catch {
            warnings.append("the skill \(name) is left out: in its SKILL.md, \(error.message); \(error.hint)")
            return nil
        }
        func isFence(_ line: String) -> Bool { line.hasPrefix("---") && line.dropFirst(3).allSatisfy(\.isWhitespace) }
        guard lines.first.map(isFence) == true, let end = lines.dropFirst().firstIndex(where: isFence) else {
            warnings.append(
                "the skill \(name) is left out: its SKILL.md does not begin with front matter between lines of ---")
            return nil
        }
        let head = Array(lines[1..<end])
        let body = lines[(end + 1)...].drop(while: \.isEmpty).joined(separator: "\n")
        let words = Self.field("description", in: head)?.split(whereSeparator: \.isWhitespace) ?? []
        guard 1...Self.descriptionLengthMax ~= words.joined(separator: " ").count, body.utf8.count <= Self.bodyBytesMax,
            directory.name.count <= 64
        else {
            warnings.append(
                "the skill \(name) is left out: it needs a description of up to \(Self.descriptionLengthMax) characters, "
                    + "a name of up to 64, and instructions of up to \(Self.bodyBytesMax >> 10) KiB")
            return nil
        }
        let parts = directory.name.split(separator: "-", omittingEmptySubsequences: false)
        if Self.field("name", in: head) != directory.name {
            warnings.append("the skill \(name) has another name in its SKILL.md, and is called like its directory")
        } else if !parts.allSatisfy({ !$0.isEmpty && $0.allSatisfy { $0.isLowercase || $0.isNumber } }) {
            warnings.append(
                "the name of the skill \(name) should have only lower-case letters, digits and single hyphens")
        }
        let more = files.count > Self.listedMax ? " and \(files.count - Self.listedMax) more" : ""
        let listed = files.prefix(Self.listedMax).map(\.text).joined(separator: ", ") + more
        self.description = words.joined(separator: " ")
        self.instructions =
            "The skill \(name):\n\n\(body)"
            + (files.isEmpty
                ? "" : "\n\nIts paths are relative to \(SkillSet.mountPoint)/\(directory), which has: \(listed)")
        self.directory = directory
        self.isOffered = Self.isOffered(name, by: head, warnings: &warnings)
    }

    /// A value that is neither true nor false counts as true, since such a skill may deploy or delete something.
    private static func isOffered(_ name: String, by head: [String], warnings: inout [String]) -> Bool {
        let key = "disable-model-invocation"
        guard let value = Self.field(key, in: head)?.lowercased().split(whereSeparator: { " \"'".contains($0) }).first
        else { return true }
        if ["false", "no", "off", "0"].contains(value) { return true }
        if !["true", "yes", "on", "1"].contains(value) {
            warnings.append("the skill \(name) is not offered to the model: its \(key) must be true or false")
        }
        return false
    }

    private static func field(_ key: String, in head: [String]) -> String? {
        if let document = try? DocumentParser.parse(Array(head.joined(separator: "\n").utf8)).first?.document {
            return document.scalar(at: [key])?.text
        }
        guard let start = head.firstIndex(where: { $0.hasPrefix(key + ":") }) else { return nil }
        let rest = head[(start + 1)...].prefix { $0.first?.isWhitespace == true }
        return ([String(head[start].dropFirst(key.count + 1))] + rest).joined(separator: " ")
            .split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }
}
