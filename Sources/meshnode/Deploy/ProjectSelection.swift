internal import MeshAPI
internal import MeshWorkspaces

/// Decides which paths belong to a project: by `exclude`, then by `include`, and then as git does.
struct ProjectSelection {
    enum Choice { case leftOut, kept, keptWhole }

    private static let ignoredShownMax = 10

    private let settings: DeploySettings
    private var git: LocalGit
    /// The texts of the patterns that have matched.
    private var used: (include: Set<String>, exclude: Set<String>) = ([], [])
    private var ignored: [String] = []

    init(project: String, settings: DeploySettings) {
        self.settings = settings
        self.git = LocalGit(project: project)
    }

    /// - Parameter parent: what was chosen for the directory that has the path.
    mutating func choose(_ path: WorkPath, isDirectory: Bool, parent: Choice) async throws -> Choice {
        let matching: ([GitPattern]) -> [String] = { patterns in
            patterns.filter { $0.matches(path, isDirectory: isDirectory) }.map(\.text)
        }
        let (excluding, including) = (matching(self.settings.exclude), matching(self.settings.include))
        self.used.exclude.formUnion(excluding)
        guard excluding.isEmpty else { return .leftOut }
        self.used.include.formUnion(including)
        guard including.isEmpty, parent != .keptWhole else { return .keptWhole }
        guard try await self.git.ignores(path, isDirectory: isDirectory) else { return .kept }
        if isDirectory, self.settings.include.contains(where: { Self.leads($0, into: path) }) { return .kept }
        self.ignored.append(path.text + (isDirectory ? "/" : ""))
        return .leftOut
    }

    /// Call it when all paths are chosen.
    func report() throws {
        if let unused = self.settings.include.first(where: { !self.used.include.contains($0.text) }) {
            throw CommandFailure(
                "\(DeploySettings.file): include has '\(unused.text)', which matches nothing that can be deployed",
                hint: "create it first, or give its path from the top of the project; .env files, installed packages "
                    + "and what exclude names are always left out", status: .usage)
        }
        for unused in self.settings.exclude where !self.used.exclude.contains(unused.text) {
            warn(printable("\(DeploySettings.file): exclude has '\(unused.text)', which matches nothing"))
        }
        guard !self.ignored.isEmpty else { return }
        let shown = self.ignored.prefix(Self.ignoredShownMax).joined(separator: ", ")
        let more = self.ignored.count - Self.ignoredShownMax
        warn(raw: printable("Leaving out what git ignores: \(shown)\(more > 0 ? " and \(more) more" : "")"))
    }

    /// An ignored directory may be huge, so it is searched only for a pattern that begins with its path.
    private static func leads(_ pattern: GitPattern, into directory: WorkPath) -> Bool {
        let text = pattern.text.trimmingPrefix("/")
        let literal = text.prefix { !"*?[".contains($0) }
        return literal.hasPrefix(directory.text + "/")
            || literal.contains("/") && text.dropFirst(literal.count).contains("/") && directory.text.hasPrefix(literal)
    }
}
