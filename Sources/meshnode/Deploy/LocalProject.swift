internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshDaemon
internal import MeshDocuments
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshWorkspaces

/// What `meshnode dev` would run in a directory, read for a deploy.
struct LocalProject {
    let archive: ProjectArchive
    let skills: [SkillSet]
    private(set) var source: ProjectSource
    private let directory: String

    /// - Parameter directory: an absolute path without links.
    init(at directory: String, envFile: DeployVariables?) async throws {
        let settings = try DeploySettings(in: directory)
        let archive = try await ProjectArchive(of: directory, without: envFile?.path, settings: settings)
        let relative: (String) -> String = { String($0.dropFirst(directory.count + 1)) }
        let paths = Set(archive.files.union(archive.directories).map { directory + "/" + $0 } + [directory])
        let found = try DefinitionDirectory.read(directory) { paths.contains($0) }
        for warning in found.skipped { warn(printable(warning)) }
        let read = try SkillDirectories(of: found) { path in
            paths.contains("/" + URL(filePath: path).standardized.path.split(separator: "/").joined(separator: "/"))
        }
        let files = read.files.withDirectories().files.map { file in
            var file = file
            file.name = relative(file.name)
            file.directory = file.directory.map { "/" + relative($0) }
            return file
        }
        self.directory = directory
        self.archive = archive
        self.skills = read.sets
        self.source = ProjectSource(code: contentDigest(of: archive.bytes), files: files)
        self.source.keys = archive.keys.sorted()
        self.source.variables = try envFile?.read()
        self.source.secret = settings.secret
        self.source.plain = settings.plain
        self.source.workers = try self.workers(beside: DefinitionFiles(files).read(), settings: settings.worker)
        guard !files.isEmpty || !self.source.workers.isEmpty else {
            throw CommandFailure(
                "\(directory) has no definitions, and no code that declares an agent or an actor",
                hint: "name the directory that 'meshnode dev' runs; files that git ignores do not count", status: .usage
            )
        }
        let sources = PackageSources(project: directory, files: archive.files, variables: self.source.variables ?? [:])
        try sources.check(hasWorkspace: archive.hasWorkspace)
        if archive.hasWorkspace, sources.needsWorkspace { self.source.needsWorkspace = true }
    }

    /// About the variables that `dev` gives the project or that its settings name, and that the nodes will not have.
    func warnings(given names: [String]) -> [String] {
        let bytes = FileManager.default.contents(atPath: self.directory + "/.env") ?? Data()
        let missing = EnvFile(bytes: Array(bytes), inherited: [:]).variables
            .filter { !$0.value.isEmpty && !names.contains($0.key) }.keys.sorted()
        let unknown = (self.source.plain ?? []).filter { !names.contains($0) }
        // Without workers, only definitions and their programs read variables, and they get those of their node.
        let isForNodes: (String) -> Bool = { DeployVariables.isOfNodes($0) || self.source.workers.isEmpty }
        return [
            (missing.filter { !isForNodes($0) }, "the workers will lack", "pass them with --env-file"),
            (missing.filter(isForNodes), "a deploy does not set", "configure the nodes themselves"),
        ].filter { !$0.0.isEmpty }.map { "\($0.1) these variables of .env: \($0.0.joined(separator: ", ")); \($0.2)" }
            + unknown.map { "variables.plain names '\($0)', which is no variable of this deploy" }
    }

    /// A `kind: Worker` whose command names a file replaces the worker that was found for that file.
    private func workers(beside definitions: [ActorDefinition], settings: JSONObject) throws -> [ProjectSource.Worker] {
        let declared = definitions.filter(\.isProjectWorker).map {
            ProjectSource.Worker(name: ActorDefinition.name(inKey: $0.name), spec: $0.json?["spec"] ?? .null)
        }
        let named = Set(declared.flatMap { $0.spec["command"]?.array ?? [] }.map { $0.text.trimmingPrefix("./") })
        let paths = self.archive.files.union(self.archive.directories)
        let (found, skipped) = DevProject(directory: self.directory, only: paths).plan
        for file in skipped {
            let module: String = file.dropLast(".py".count).split(separator: "/").joined(separator: ".")
            if named.contains(where: { $0.contains(file) || $0.contains(module) }) { continue }
            throw CommandFailure(
                "\(file) would not run, because its directory is not a package",
                hint: "add an __init__.py, or list the file under exclude in \(DeploySettings.file)", status: .usage)
        }
        let others = found.filter { worker in !worker.targets.allSatisfy { named.contains($0.trimmingPrefix("./")) } }
        return declared
            + others.map { worker in
                let command =
                    switch worker.language {
                    case .python: ["python3", "-m", "meshnode", "worker"] + worker.targets
                    case .typescript: ["node"] + worker.language.arguments(worker.targets, stopsWithInput: false)
                    }
                var spec = settings
                spec["command"] = .array(command.map(JSONValue.string))
                return ProjectSource.Worker(name: worker.name, spec: .object(spec))
            }
    }
}
