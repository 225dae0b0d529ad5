internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshDaemon
internal import MeshGateway
internal import MeshWorkspaces

/// The files of a project as a tar archive. Equal files give equal bytes, on any machine and at any time.
///
/// It has the contents of links, since their targets may be missing on the nodes.
struct ProjectArchive {
    private static let entriesMax = 20_000
    private static let leftOut: Set = [".git", ".venv", "node_modules", "__pycache__"]
    private static let modelKeys = ["openai": "OPENAI_API_KEY", "anthropic": "ANTHROPIC_API_KEY"]

    private(set) var bytes: [UInt8] = []
    /// Relative to the project.
    private(set) var files: Set<String> = []
    private(set) var directories: Set<String> = []
    /// The variables with the keys of the models that its code names.
    private(set) var keys: Set<String> = []
    /// The device and the inode of each file with variables.
    private let secrets: [[UInt]]

    /// - Parameters:
    ///   - directory: an absolute path without links.
    ///   - secret: a file that must not be among them.
    init(of directory: String, without secret: String?, settings: DeploySettings) async throws {
        self.secrets = [secret, directory + "/.env"].compactMap { $0.flatMap(Self.status) }.map {
            [$0.st_dev, $0.st_ino]
        }
        try await self.add(directory, at: "", settings: settings) { _ in true }.report()
        let lists = TOMLValues(PackageSources.text(directory + "/pyproject.toml")).texts("project.dependencies")
        let hasOwnList =
            self.files.contains("uv.lock") || self.files.contains("requirements.txt") && lists.isEmpty
            || PackageSources(project: directory, files: self.files, variables: [:]).hasCompleteList
        if self.files.contains("pyproject.toml"), !hasOwnList, let workspace = try await UvWorkspace.around(directory) {
            let top = UvWorkspace.directory
            self.bytes += TarHeader(path: top, kind: .directory, mode: 0o755, modified: 0).bytes
            _ = try await self.add(
                workspace.root, at: top + "/", settings: DeploySettings(in: workspace.root), where: workspace.needs)
        }
        self.bytes += TarHeader.archiveEnd
    }

    var hasWorkspace: Bool { self.files.contains(UvWorkspace.directory + "/uv.lock") }

    /// - Parameter place: the directory's path in the archive, with a final slash unless it is empty.
    private mutating func add(
        _ directory: String, at place: String, settings: DeploySettings, where isWanted: (String) -> Bool
    ) async throws -> ProjectSelection {
        var selection = ProjectSelection(project: directory, settings: settings)
        var pending = [("", ProjectSelection.Choice.kept)]
        while let (prefix, parent) = pending.popLast() {
            for name in try FileManager.default.contentsOfDirectory(atPath: directory + "/" + prefix).sorted()
            where !Self.leftOut.contains(name) && !name.hasPrefix(".env.") && !name.hasSuffix(".env") {
                let path = prefix + name
                guard isWanted(path) else { continue }
                let source = directory + "/" + path
                let status = Self.status(of: source)
                let isDirectory = status.map { $0.st_mode & S_IFMT == S_IFDIR } ?? false
                guard let valid = WorkPath(path) else {
                    throw CommandFailure(
                        "a project cannot have the path \(path.debugDescription)", hint: "rename it", status: .usage)
                }
                let choice = try await selection.choose(valid, isDirectory: isDirectory, parent: parent)
                if choice == .leftOut { continue }
                guard let status, isDirectory || status.st_mode & S_IFMT == S_IFREG else {
                    warn(printable("\(path) is neither a file nor a directory, and is left out"))
                    continue
                }
                // A virtual environment, or the data directory of a node with its keys.
                let isLocal = ["/pyvenv.cfg", "/admin.token"].contains { Self.status(of: source + $0) != nil }
                if isLocal { continue }
                guard !self.secrets.contains([status.st_dev, status.st_ino]) else {
                    throw CommandFailure(
                        "\(path) has the project's variables, and would be stored unencrypted with its code",
                        hint: "list it in .gitignore, or give it a name that ends in .env", status: .usage)
                }
                guard self.files.count + self.directories.count < Self.entriesMax,
                    self.bytes.count + status.st_size < ProjectSource.archiveBytesMax
                else {
                    throw CommandFailure(
                        "with \(path), the project has more than \(Self.entriesMax) files or \(ProjectSource.archiveBytesMax >> 20) MiB",
                        hint: "list data and build output in .gitignore, or under exclude in \(DeploySettings.file)",
                        status: .usage)
                }
                if isDirectory {
                    pending.append((path + "/", choice))
                    self.directories.insert(place + path)
                    self.bytes += TarHeader(path: place + path, kind: .directory, mode: 0o755, modified: 0).bytes
                } else {
                    let content = try FileIO.read(source, limit: ProjectSource.archiveBytesMax) ?? []
                    self.add(content, at: place + path, isExecutable: status.st_mode & 0o100 != 0)
                }
            }
        }
        return selection
    }

    private mutating func add(_ content: [UInt8], at path: String, isExecutable: Bool) {
        self.files.insert(path)
        self.bytes +=
            TarHeader(path: path, kind: .file(size: content.count), mode: isExecutable ? 0o755 : 0o644, modified: 0)
            .bytes
        self.bytes += content + TarHeader.padding(after: content.count)
        guard path.hasSuffix(".py") || WorkerLanguage.isScript(path), !path.hasPrefix("test") else { return }
        for line in content.split(separator: 0x0A) where line.contains(UInt8(ascii: ":")) {
            let text = String(decoding: line.drop { $0 <= 0x20 }, as: UTF8.self)
            let parts = text.split(omittingEmptySubsequences: false) { $0 == "\"" || $0 == "'" }
            for (index, part) in parts.enumerated() {
                // Outside quotes, the rest of the line is a comment.
                if index.isMultiple(of: 2), part.contains("#") || part.contains("//") { break }
                guard index > 0, part.contains(":") else { continue }
                if let key = Self.modelKeys[String(part.prefix { $0 != ":" })] { self.keys.insert(key) }
            }
        }
    }

    /// It follows links.
    static func isFile(_ path: String) -> Bool { self.status(of: path).map { $0.st_mode & S_IFMT == S_IFREG } ?? false }

    private static func status(of path: String) -> stat? {
        var status = stat()
        // Both pointers last for the call.
        guard unsafe stat(path, &status) == 0 else { return nil }
        return status
    }
}
