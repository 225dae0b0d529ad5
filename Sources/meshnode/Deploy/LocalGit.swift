internal import FoundationEssentials
internal import MeshAPI
internal import MeshDaemon
internal import MeshMembership
internal import MeshPlacement
internal import MeshWorkers
internal import MeshWorkspaces

/// Tells which of a project's files git ignores on this machine, wherever the rule is.
struct LocalGit {
    private let project: String
    private let top: String
    /// By the tops of their trees.
    private var rules: [String: GitIgnore] = [:]

    /// - Parameter project: an absolute path without links.
    init(project: String) {
        self.project = project
        self.top = Self.repository(around: project) ?? project
    }

    static func repository(around directory: String) -> String? {
        var top = directory
        while !FileManager.default.fileExists(atPath: top + "/.git") {
            guard let slash = top.lastIndex(of: "/") else { return nil }
            top = String(top[..<slash])
        }
        return top.isEmpty ? nil : top
    }

    /// A directory and those above it, up to the top of its repository.
    static func directories(from directory: String) -> [String] {
        let top = self.repository(around: directory)
        return Array(
            sequence(first: directory) { path in
                path == top ? nil : path.lastIndex(of: "/").map { String(path[..<$0]) }
            })
    }

    /// A path that leads through a link is also ignored if the link's target is.
    mutating func ignores(_ path: WorkPath, isDirectory: Bool) async throws -> Bool {
        let given = self.project + "/" + path.text
        if try await self.ignores(given, below: self.top, isDirectory: isDirectory) { return true }
        let target = URL(filePath: given).resolvingSymlinksInPath().path
        guard target != given, let top = target.hasPrefix(self.top + "/") ? self.top : Self.repository(around: target)
        else { return false }
        return try await self.ignores(target, below: top, isDirectory: isDirectory)
    }

    private mutating func ignores(_ path: String, below top: String, isDirectory: Bool) async throws -> Bool {
        guard let relative = WorkPath(String(path.dropFirst(top.count + 1))) else { return false }
        let rules = self.rules[top] ?? self.rules(below: top)
        self.rules[top] = rules
        return try await rules.ignores(relative, isDirectory: isDirectory)
    }

    private func rules(below top: String) -> GitIgnore {
        let chosen = top == self.top ? WorkPath(String(self.project.dropFirst(top.count + 1))) : nil
        let checkout = GitIgnore.Checkout(chosen: chosen) { await Self.excludesFile(in: top + "/" + $0) }
        return GitIgnore(checkout: checkout) { name, bytesMax in
            let path = name.hasPrefix("/") ? name : top + "/" + name
            if DefinitionDirectory.exists(at: path) { return .directory }
            let isFile = ProjectArchive.isFile(path)
            return isFile ? .file(try FileIO.read(path, limit: max(bytesMax, 1 << 20)) ?? []) : .missing
        }
    }

    /// Only git can tell, since its settings may include further files under conditions.
    private static func excludesFile(in directory: String) async -> String {
        let query = ActorDefinition.Exec(
            command: ["git", "config", "--path", "--get", "core.excludesFile"],
            environment: [Label(Inheritance.variable, "*")], directory: directory)
        if case .succeeded(let output) = await ProgramRun.run(query, input: [], outputBytesMax: 4_096, guardian: nil) {
            let path = String(decoding: output.prefix { $0 != 0x0A }, as: UTF8.self)
            return path.hasPrefix("/") ? path : directory + path
        }
        let environment = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }
        return (environment["XDG_CONFIG_HOME"] ?? (environment["HOME"] ?? "") + "/.config") + "/git/ignore"
    }
}
