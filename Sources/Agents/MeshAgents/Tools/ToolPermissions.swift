internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// An agent's `spec.permissions`: which of its tools the model may call. A final `*` matches any rest of a name.
struct ToolPermissions: Sendable {
    private var allowed: [String]?
    private let denied: [String]

    /// Allows everything.
    init() { (self.allowed, self.denied) = (nil, []) }

    init(_ fields: FieldReader?) throws {
        self.allowed = try fields?.optional("allowed_actions")
        self.denied = try fields?.optional("denied_actions") ?? []
    }

    /// A tool of an MCP server also answers to the server's name. A denial wins.
    func permits(_ names: String...) -> Bool {
        !self.denies(names) && self.allowed.map { Self.match($0, names) } ?? true
    }

    /// For a tool that comes with another field of the definition.
    func allowing(_ name: String) -> ToolPermissions {
        var permissions = self
        permissions.allowed?.append(name)
        return permissions
    }

    func denies(_ names: [String]) -> Bool { Self.match(self.denied, names) }

    /// About a name that may be misspelled, so that the model never sees the tool.
    func warnings(tools: [(name: String, entry: String)]) -> [String] {
        let known = tools.flatMap { [$0.name, $0.entry] } + [RecallTool.name, ToolCall.skillTool]
        let unknown = (self.allowed ?? []).filter { !$0.hasSuffix("*") && !known.contains($0) }
        guard !unknown.isEmpty, let barred = tools.first(where: { !self.permits($0.name, $0.entry) })?.name else {
            return []
        }
        return [
            "spec.permissions allows '\(unknown[0].prefix(64))', which is none of its tools, and not the tool '\(barred)'"
        ]
    }

    private static func match(_ patterns: [String], _ names: [String]) -> Bool {
        patterns.contains { pattern in
            names.contains { pattern.hasSuffix("*") ? $0.hasPrefix(String(pattern.dropLast())) : $0 == pattern }
        }
    }
}
