internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// An agent's `spec.permissions`: which of its tools the model may call. In a name, `*` matches any text.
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
        let unknown = (self.allowed ?? []).filter { !$0.contains("*") && !known.contains($0) }
        guard !unknown.isEmpty, let barred = tools.first(where: { !self.permits($0.name, $0.entry) })?.name else {
            return []
        }
        return [
            "spec.permissions allows '\(unknown[0].prefix(64))', which is none of its tools, and not the tool '\(barred)'"
        ]
    }

    /// The first denial that matches no tool. Nil also while the tools of an MCP server are unknown.
    ///
    /// - Parameter listed: the tools that servers have listed, by the names of their entries.
    func unmatchedDenial(among tools: [ToolSpec], listed: [String: [String]] = [:]) -> String? {
        var names = tools.filter { !$0.isServer }.map(\.name) + [ToolCall.skillTool]
        for entry in tools {
            guard case .mcp(let server) = entry.action else { continue }
            guard let originals = listed[entry.name] ?? server.selected else { return nil }
            for original in originals {
                // As `Toolbox.add` names it.
                let name = original.replacingCharacters(outside: "-")
                let shown = names.contains(name) ? "\(entry.name)_\(name)" : name
                names += [original, name, String(shown.prefix(64))]
            }
        }
        let known = names + tools.map(\.entry) + [RecallTool.name]
        return self.denied.first { !Self.match([$0], known) }
    }

    private static func match(_ patterns: [String], _ names: [String]) -> Bool {
        patterns.contains { pattern in names.contains { Caller.matches($0, pattern) } }
    }
}
