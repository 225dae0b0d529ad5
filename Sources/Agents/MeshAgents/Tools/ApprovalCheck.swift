internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshRuns
internal import MeshWorkspaces

/// Decides whether one call of a tool waits for a person.
///
/// It waits if the tool's condition holds for the arguments as the model has written them, or as the tool will use them.
struct ApprovalCheck: Sendable {
    private let tool: ToolSpec
    /// An argument that the model has left out counts with its default.
    private let arguments: [String: JSONValue]

    init(of tool: ToolSpec, with arguments: JSONValue) {
        var given = tool.parameters.json["properties"]?.object?.dictionary.compactMapValues { $0["default"] } ?? [:]
        if case .sandboxed(let confined) = tool.action, confined.program == nil { given["language"] = "python" }
        given.merge(arguments.object?.dictionary ?? [:]) { $1 == .null ? $0 : $1 }
        self.tool = tool
        self.arguments = given
    }

    func isNeeded(at key: String, in run: RunContext, workspace: Workspace?) async throws -> Bool {
        guard let condition = self.tool.approvalCondition else { return self.tool.requiresApproval }
        let schemas = self.tool.expanded.map(\.parameters.json)
        if condition.holds(for: .object(self.arguments), of: self.tool.name, schemas: schemas) { return true }
        // The rest depends on the files of that moment, and on the release, so a replay follows the journal.
        if let recorded = run.wasApprovalAsked(forCall: key) { return recorded }
        guard self.followsLinks, condition.reads("path"), let workspace else { return try await self.holds(in: nil) }
        // Without the files, nothing says where the path leads.
        do { return try await self.holds(in: workspace.files(before: key)) } catch is AgentError { return true }
    }

    /// For a call that nobody was asked about. Another branch of the run may have changed a link since `isNeeded`.
    func confirmIsNotNeeded(in files: Manifest) async throws {
        guard try await self.holds(in: files) else { return }
        throw AgentError(
            .notPermitted, "this call of \(self.tool.name) needs an approval by now, and was not executed",
            hint: "call it again")
    }

    private var followsLinks: Bool {
        switch self.tool.action {
        case .file: true
        case .sandboxed: self.arguments["path"] != nil
        default: false
        }
    }

    /// The one in which a relative path begins, if that is known.
    private var directory: String? {
        if case .builtin(let builtin) = self.tool.action { return builtin.directory }
        return self.followsLinks ? "/" + WorkspacePaths.mountPoint : nil
    }

    private func holds(in files: Manifest?) async throws -> Bool {
        guard let condition = self.tool.approvalCondition else { return false }
        if condition.mayHold(for: self.arguments, of: self.tool.name) { return true }
        guard condition.reads("path"), let given = self.arguments["path"]?.string ?? (files == nil ? nil : "") else {
            return false
        }
        let base = self.directory.map { PlainPath($0) }
        let relative = base.map { condition.relative(to: $0.asDirectory) } ?? condition
        // Like the condition's texts, so that a comparison of another argument keeps its result.
        let arguments = self.arguments.mapValues { value in
            value.string.map { JSONValue.string(String($0.trimmingPrefix("./"))) } ?? value
        }
        func holds(_ condition: ApprovalCondition, for path: String) -> Bool {
            condition.mayHold(for: arguments.merging(["path": .string(path)]) { $1 }, of: self.tool.name)
        }
        let plain = PlainPath(given, in: base)
        if let inner = base.flatMap(plain.relative) {
            if holds(relative, for: inner) { return true }
        } else if holds(condition.relative(to: ""), for: plain.text) {
            return true
        }
        guard let files else { return false }
        for path in try await self.paths(reachedBy: given, in: files) {
            if holds(relative, for: path) { return true }
            await Task.yield()
        }
        return false
    }

    /// Where the path leads, and for a search of contents also the files that it reads.
    private func paths(reachedBy given: String, in files: Manifest) async throws -> [String] {
        do {
            let target = try WorkspacePaths(files).resolve(given)
            var paths = [target?.text ?? ""]
            if let target, files[target]?.isDirectory == true { paths.append(target.text + "/") }
            guard case .file(.search) = self.tool.action, self.arguments["pattern"]?.string ?? "" != "" else {
                return paths
            }
            return try await paths
                + FileSearch(.object(self.arguments), within: target).files(in: files).map(\.path.text)
        } catch is AgentError {
            // The tool fails in the same way.
            return []
        }
    }
}
