internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshGateway
internal import MeshMembership
internal import MeshPlacement
internal import MeshStorage
internal import MeshWorkers
internal import MeshWorkspaces

/// One version on this node's disk.
///
/// Its files are in `code/RELEASE`. There, `.venv` and `node_modules` are links into `env/DIGEST`, which all versions
/// with the same dependencies share.
struct Installation: Sendable {
    /// What the installers tell the person who deploys. A line that begins with `warning` is one.
    static let notesFile = "/.meshnode-notes"
    static let warning = "warning: "
    /// Begins a note that the project gets other packages or another Python than it asks for.
    static let mismatch = "mismatch: "

    private static let pythonFiles = ["requirements.txt", "pyproject.toml"]
    private static let mark = "/.meshnode-installed"
    /// The metadata and the commands of the project's own package.
    private static let site = ".meshnode-site"
    private static let environments = [".venv", "node_modules"]

    private static var python: String { Secrets.environment["MESHNODE_PYTHON"] ?? "python3" }

    /// The directory with `python` and `typescript`, as the packages have it beside the program.
    static let sdk: String? = {
        if let given = Secrets.environment["MESHNODE_SDK"] { return URL(filePath: given).absoluteURL.path }
        guard let program = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe") else {
            return nil
        }
        let ofSource = program.firstRange(of: "/.build/").map { String(program[..<$0.lowerBound]) + "/cluster/sdk" }
        return [URL(filePath: program).deletingLastPathComponent().path + "/sdk", ofSource].compactMap(\.self)
            .first { DefinitionDirectory.exists(at: $0) }
    }()

    let root: String
    let directory: String
    let temporary: String
    private let guardian: OrphanGuard

    init(of release: ReleaseID, in root: String, guardian: OrphanGuard) {
        self.root = root
        self.directory = "\(root)/code/\(release)"
        self.temporary = "\(root)/tmp/\(release)"
        self.guardian = guardian
    }

    /// Moves what no kept version uses into a directory, and returns that if it exists. Nothing may be installing.
    static func discard(in root: String, allBut kept: Set<ReleaseID>) -> String? {
        let files = FileManager.default
        var used = kept.map { "\(root)/code/\($0)/" }
        used += used.flatMap { [$0 + ".venv", $0 + "node_modules"] }
            .compactMap { try? files.destinationOfSymbolicLink(atPath: $0) + "/" }
        for parent in ["code", "env", "tmp"] {
            for name in (try? files.contentsOfDirectory(atPath: "\(root)/\(parent)")) ?? []
            where !used.contains(where: { $0.contains("/\(parent)/\(name)/") }) {
                try? Self.discard("\(root)/\(parent)/\(name)", in: root)
            }
        }
        return files.fileExists(atPath: root + "/trash") ? root + "/trash" : nil
    }

    static func discard(_ path: String, in root: String) throws {
        try FileManager.default.createDirectory(atPath: root + "/trash", withIntermediateDirectories: true)
        try FileManager.default.moveItem(atPath: path, toPath: "\(root)/trash/\(UInt64.random(in: 0 ... .max))")
    }

    func has(_ name: String) -> Bool { FileManager.default.fileExists(atPath: self.directory + "/" + name) }

    /// The file that the Python installer obeys, in the order of its `find_lock`. Nil if the version has none.
    var pythonList: String? {
        if self.has("uv.lock") || self.has(".meshnode-workspace/uv.lock") { return "uv.lock" }
        let list = Self.pythonFiles.first(where: self.has)
        return list == "pyproject.toml" && self.has("poetry.lock") ? "poetry.lock" : list
    }

    /// Does not follow a link.
    func remove(_ name: String) throws {
        let path = self.directory + "/" + name
        if self.has(name) || (try? FileManager.default.destinationOfSymbolicLink(atPath: path)) != nil {
            try FileManager.default.removeItem(atPath: path)
        }
    }

    var notes: [String] { NodeManifest.lines(Self.notesFile, in: self.directory) }

    func note(_ lines: [String]) throws {
        try Data((self.notes + lines).map { $0 + "\n" }.joined().utf8)
            .write(to: URL(filePath: self.directory + Self.notesFile))
    }

    /// Another program has another SDK, and the links of a moved directory lead nowhere.
    private var nodeStamp: [String] {
        let program = (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? ""
        let size = (try? FileManager.default.attributesOfItem(atPath: program))?[.size] as? UInt64
        return [Daemon.version, String(size ?? 0), Self.sdk ?? "", self.root]
    }

    private var inventories: [Inventory] { Self.environments.map { Inventory(directory: self.directory + "/" + $0) } }

    /// It changes with the interpreters, and if an environment is lost.
    private func stamp() async -> [String] {
        let places = Self.searchPath([]).split(separator: ":").map { "\($0)/\(Self.python)" }
        let python = places.first { FileManager.default.isExecutableFile(atPath: $0) } ?? Self.python
        let pythons = self.has(".venv") ? [python, self.directory + "/.venv/bin/python"] : []
        let node = self.has("node_modules") ? await self.nodeVersion() : ""
        return self.nodeStamp + pythons.map { URL(filePath: $0).resolvingSymlinksInPath().path }
            + self.inventories.map { String($0.exists) } + [String(self.has(".venv/bin/python")), node]
    }

    private var marked: [String] {
        let bytes = try? FileIO.read(self.directory + Self.mark, limit: 64 << 10)
        return (try? JSON.decode([String].self, from: bytes ?? [])) ?? []
    }

    /// Whether this program has installed it before. Its environments may need a repair.
    var isUnpacked: Bool { self.marked.starts(with: self.nodeStamp) }

    /// Whether its directory stays as another program has installed it. See `ReleasePlan.obeysSources`.
    func keepsEnvironments(of plan: ReleasePlan) -> Bool { plan.obeysSources != true && self.has(Self.mark) }

    @concurrent
    func isComplete() async -> Bool {
        await self.stamp() == self.marked && self.inventories.allSatisfy { !$0.exists || $0.isIntact }
    }

    @concurrent
    func markComplete() async throws {
        let stamp = await self.stamp()
        guard stamp != self.marked else { return }
        try await self.run(["sync", "-f", "."], variables: [:])
        try FileIO.replace(self.directory + Self.mark, with: JSON.encode(stamp))
    }

    /// The major version, for which native packages are built.
    func nodeVersion() async -> String {
        let node = Secrets.environment["MESHNODE_NODEJS"] ?? "node"
        let exec = ActorDefinition.Exec(
            command: [node, "--version"], environment: [Label("PATH", Self.searchPath([]))], directory: "/")
        let outcome = await ProgramRun.run(exec, input: [], outputBytesMax: 64, guardian: self.guardian)
        guard case .succeeded(let output) = outcome else { return "" }
        return String(String(decoding: output, as: UTF8.self).prefix { $0.isLetter || $0.isNumber })
    }

    @concurrent
    func unpack(_ archive: [UInt8]) async throws {
        if self.has("") { try Self.discard(self.directory, in: self.root) }
        for path in [self.directory, self.temporary, self.root + "/env"] {
            try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        }
        try self.checkRoom(for: archive.count)
        let top = try LocalDirectory(at: self.directory)
        var rest = Optional(archive)
        let reader = TarReader { rest.take() }
        while let member = try await reader.next() {
            guard let path = WorkPath(member.path) else {
                throw MeshError(.invalidArgument, "the archive has an invalid path")
            }
            let parent = try top.directory(path.parent)
            switch member.kind {
            case .directory: try parent.createDirectory(path.name)
            case .file(let size):
                try await parent.createFile(path.name).write(reader.read(size))
                try parent.set(path.name, mode: member.mode & 0o755)
            case .link, .hardLink:
                throw MeshError(.invalidArgument, "\(path) is a link, which a project's archive cannot have")
            }
        }
    }

    @concurrent
    func install(_ plan: ReleasePlan, variables: [String: String]) async throws {
        do { try await self.runInstallers(of: plan, variables: variables) } catch var error as MeshError
            where plan.obeysSources != true && !error.isTemporary
        {
            let fix = "this version was deployed without a check of its package sources, so deploy the project again"
            error.hint = error.hint.isEmpty ? fix : error.hint + "; " + fix
            throw error
        }
    }

    private func runInstallers(of plan: ReleasePlan, variables: [String: String]) async throws {
        let workers = plan.source.workers.compactMap { $0.spec["command"]?.array?.first?.string }
        let keeps = self.keepsEnvironments(of: plan)
        let isPython: (String) -> Bool = { $0.hasPrefix("python") || $0.hasSuffix(".py") }
        let isNode: (String) -> Bool = { ["node", "npm", "npx"].contains($0) || $0.hasSuffix("js") }
        let all = workers + plan.programs
        try FileManager.default.createDirectory(atPath: self.temporary, withIntermediateDirectories: true)
        try self.remove(Self.notesFile)
        if workers.contains(where: isPython) || Self.pythonFiles.contains(where: self.has) && !all.allSatisfy(isNode) {
            // A program that was installed without its package may still find the SDK in that Python.
            let script = Self.sdk.map { [$0 + "/python/meshnode/_install/__main__.py"] } ?? ["-m", "meshnode._install"]
            let own = variables.keys.filter { $0.hasPrefix("PIP_") || $0.hasPrefix("UV_") }.sorted()
            let options = ["--obey-sources", "--project", self.directory] + (keeps ? ["--keep"] : []) + own
            // In the project, a shim of pyenv would fail if the node lacks the Python of its .python-version.
            try await self.run(
                [Self.python] + script + [self.root + "/env"] + options, variables: variables, in: self.root)
        }
        if all.contains(where: isNode) || self.has("package.json") && !all.allSatisfy(isPython) {
            try await NodePackages(installation: self).install(variables: variables, keepsExisting: keeps)
        }
    }

    /// Runs an installer, by default in the version's directory, and returns the start of its output.
    @discardableResult
    func run(_ command: [String], variables: [String: String], in directory: String? = nil) async throws -> String {
        switch try await self.outcome(of: command, variables: variables, in: directory ?? self.directory) {
        case .succeeded(let output): return String(decoding: output, as: UTF8.self)
        case .notStarted(let reason): throw MeshError(.handlerFailed, reason, hint: "install it on that node")
        case .failed(let status, let output): throw InstallerFailure(status: status, bytes: output).error
        }
    }

    /// Nil if the installer succeeds.
    func attempt(_ command: [String], variables: [String: String]) async throws -> InstallerFailure? {
        switch try await self.outcome(of: command, variables: variables, in: self.directory) {
        case .succeeded: return nil
        case .notStarted(let reason): throw MeshError(.handlerFailed, reason, hint: "install it on that node")
        case .failed(let status, let output): return InstallerFailure(status: status, bytes: output)
        }
    }

    /// Stops the program before it fills the disk.
    private func outcome(of command: [String], variables: [String: String], in directory: String) async throws
        -> ProgramRun.Outcome
    {
        var variables = variables
        for name in ["TMPDIR", "PIP_CACHE_DIR", "UV_CACHE_DIR", "npm_config_cache"] { variables[name] = self.temporary }
        variables["UV_PYTHON_INSTALL_DIR"] = self.root + "/python"
        variables["PATH"] = Self.searchPath([])
        variables[Inheritance.variable] = Inheritance.ofInstallers.text
        let exec = ActorDefinition.Exec(
            command: command, environment: variables.map { Label($0, $1) }, directory: directory)
        let outcome = try await withThrowingTaskGroup(of: ProgramRun.Outcome.self) { group in
            group.addTask { await ProgramRun.run(exec, input: [], outputBytesMax: 64 << 10, guardian: self.guardian) }
            group.addTask {
                while true {
                    try await Task.sleep(for: .milliseconds(200))
                    try self.checkRoom(for: 0)
                }
            }
            defer { group.cancelAll() }
            return try await group.next()
        }
        guard let outcome else { throw CancellationError() }
        return outcome
    }

    /// Makes a program run in this directory, with the programs of its dependencies first in `PATH`.
    func placing(_ exec: ActorDefinition.Exec, in subdirectory: String, adding added: [String: String])
        -> ActorDefinition.Exec
    {
        var exec = exec
        let directory = self.directory + subdirectory
        var variables = added.merging(exec.environment.map { ($0.key, $0.value) }) { $1 }
        let own = [Self.site + "/bin", ".venv/bin", "node_modules/.bin"].map { self.directory + "/" + $0 }
        let path = Self.searchPath(own, before: variables["PATH"])
        variables["PATH"] = path
        variables["PWD"] = directory
        if self.has(".venv") { variables["VIRTUAL_ENV"] = self.directory + "/.venv" }
        let roots = (self.has("src/__init__.py") ? [Self.site] : ["src", Self.site]).filter(self.has)
        if !roots.isEmpty {
            let all = [variables["PYTHONPATH"]].compactMap(\.self) + roots.map { self.directory + "/" + $0 }
            variables["PYTHONPATH"] = all.joined(separator: ":")
        }
        if exec.command.first == "node", let node = Secrets.environment["MESHNODE_NODEJS"] { exec.command[0] = node }
        if let program = exec.command.first, !program.contains("/") {
            let places = (path.split(separator: ":") + [directory[...]]).map { "\($0)/\(program)" }
            exec.command[0] = places.first { FileManager.default.isExecutableFile(atPath: $0) } ?? program
        }
        exec.directory = directory
        exec.environment = variables.map { Label($0, $1) }.sorted()
        return exec
    }

    private static func searchPath(_ own: [String], before given: String? = nil) -> String {
        let node = Secrets.environment["MESHNODE_NODEJS"].flatMap { path in
            path.lastIndex(of: "/").map { String(path[..<$0]) }
        }
        let rest = given ?? Secrets.environment["PATH"] ?? "/usr/local/bin:/usr/bin:/bin"
        return (own + [node, rest].compactMap(\.self)).joined(separator: ":")
    }

    private func checkRoom(for bytes: Int) throws(MeshError) {
        guard let room = DiskRoom(of: self.root), room.free < room.thresholds.caches + bytes else { return }
        throw MeshError(.handlerFailed, "the node has too little disk space to install it", hint: "free some there")
    }
}

struct InstallerFailure {
    private static let errorLengthMax = 1_500

    let status: String
    let bytes: [UInt8]

    var output: String { String(decoding: Secrets.redactor.redact(self.bytes), as: UTF8.self) }

    var error: MeshError {
        let lacksProgram = self.output.contains(": not found") || self.output.contains(": command not found")
        return MeshError(
            .handlerFailed, "the installer \(self.status):\n" + self.output.suffix(Self.errorLengthMax),
            hint: lacksProgram
                ? "a deploy leaves out development packages; list what a script needs as a dependency" : "")
    }
}
