internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshDaemon
internal import MeshDocuments
internal import MeshGateway
internal import UnixSignals

struct DevCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dev", abstract: "Run a local mesh, and apply a directory's definitions as you save them.",
        discussion: """
            Programs named by the definitions run in the directory. Its Python and TypeScript files that declare agents \
            or actors run as workers, and restart when you save. These workers and the nodes get the variables of its .env. \
            Commands in other terminals find the mesh without flags. Each directory has its own mesh, whose data is kept \
            between starts. Ctrl-C stops it.
            """)

    /// How long the nodes of a killed `dev` may need to stop.
    private static let leftoverTimeout = Duration.seconds(35)

    @Argument(help: ArgumentHelp("The directory with the definitions.", valueName: "DIR"), completion: .directory)
    var directory = "."
    @Option(help: ArgumentHelp("How many nodes to run. Default 3, or as many as the last time.", valueName: "N"))
    var nodes: Int?
    @Option(
        help: ArgumentHelp("HTTP API of the first node; another port is used if it is taken.", valueName: "HOST:PORT"))
    var http = "127.0.0.1:\(NodeConfiguration.httpPortDefault)"
    @Option(
        help: ArgumentHelp(
            "Where the mesh keeps its data. Default below ~/.local/share/meshnode-dev.", valueName: "DIR"))
    var data: String?
    @Flag(help: "Delete the mesh's data first: its definitions, messages and state.") var reset = false

    func validate() throws {
        if let nodes = self.nodes, !(1...DevNode.names.count ~= nodes) {
            throw ValidationError("--nodes is \(nodes); a dev mesh has 1 to \(DevNode.names.count) nodes")
        }
        do { _ = try HostPort(parsing: self.http) } catch { throw ValidationError("--http: \(error)") }
    }

    func run() async throws {
        guard DefinitionDirectory.exists(at: self.directory) else {
            throw CommandFailure(
                "there is no directory \(self.directory)", hint: "name the directory that holds the definitions",
                status: .usage)
        }
        let project = absolute(self.directory)
        let registry = DevRegistry(environment: ProcessInfo.processInfo.environment)
        guard let data = self.data.map(absolute) ?? registry.data(for: project) else {
            throw CommandFailure("HOME is not set", hint: "name a data directory with --data", status: .usage)
        }
        let lock = try Self.lock(data)
        let mesh = try DevMesh(
            nodes: await self.prepareNodes(in: data), project: project, http: HostPort(parsing: self.http))
        try registry.register(data, for: project)
        defer { registry.unregister(project) }
        printLine("Starting \(counted(mesh.nodes.count, "node")); data and logs are in \(printable(data))")
        mesh.environment.load()
        try await self.serve(mesh)
        withExtendedLifetime(lock) {}
    }

    private static func lock(_ data: String) throws -> DirectoryLock {
        guard
            DevNode.all(in: data).allSatisfy({
                "\($0.directory)/api.sock".utf8.count <= HTTPGateway.Address.pathBytesMax
            })
        else {
            throw CommandFailure(
                "the path \(data) is too long for the nodes' sockets", hint: "name a shorter one with --data",
                status: .usage)
        }
        do { return try DataDirectory(creating: data).lock() } catch let error as MeshError
            where error.code == .conflict
        {
            throw CommandFailure(
                "a mesh is already running in \(data)",
                hint: "stop it with Ctrl-C, or name another directory with --data")
        }
    }

    /// The nodes to run, after waiting for those of an earlier start and applying `--reset`.
    private func prepareNodes(in data: String) async throws -> [DevNode] {
        let all = DevNode.all(in: data)
        let deadline = ContinuousClock.now + Self.leftoverTimeout
        for node in all where FileManager.default.fileExists(atPath: node.directory + "/lock") {
            while true {
                do {
                    _ = try DataDirectory(existing: node.directory).lock()
                    break
                } catch let error as MeshError where error.code == .conflict && ContinuousClock.now < deadline {
                    try await Task.sleep(for: .milliseconds(50))
                }
            }
            if self.reset { try FileManager.default.removeItem(atPath: node.directory) }
        }
        let existing = all.lastIndex(where: \.isMember).map { $0 + 1 }
        let count = self.nodes ?? existing ?? 3
        if let existing, count < existing {
            throw CommandFailure(
                "this mesh has \(existing) nodes, and \(count) of them may lack a quorum",
                hint: "leave out --nodes, or delete the mesh's data with --reset", status: .usage)
        }
        return Array(all.prefix(count))
    }

    private func serve(_ mesh: DevMesh) async throws {
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm, .sighup)
        try await withThrowingTaskGroup(of: Void.self) { group in
            let (stopped, stop) = AsyncStream.makeStream(of: Void.self)
            group.addTask { try await mesh.run() }
            group.addTask {
                try await withThrowingTaskGroup(of: Void.self) { work in
                    work.addTask {
                        try await mesh.waitUntilReady()
                        var known: [DevNode: String] = [:]
                        self.announce(mesh, &known)
                        let workers = DevWorkers(
                            project: absolute(self.directory), node: mesh.nodes[0], environment: mesh.environment)
                        let readiness = DevReadiness(mesh: mesh, workers: workers)
                        async let running: Void = workers.run()
                        async let alerting: Void = DevAlerts(mesh: mesh).run()
                        async let following: Void = mesh.followEnvironment()
                        async let reporting: Void = readiness.run()
                        await self.watch(mesh, announced: known, workers, readiness)
                        _ = await (running, alerting, following, reporting)
                    }
                    work.addTask { for await _ in stopped {} }
                    try await work.next()
                    work.cancelAll()
                }
                mesh.stop()
                // A second signal, or the end of the nodes, ends the command.
                while true { try await Task.sleep(for: .seconds(3600)) }
            }
            group.addTask {
                var first: ContinuousClock.Instant?
                for await _ in signals {
                    // `timeout` signals a process and then its group, which is one request.
                    if let first, .now - first > .milliseconds(500) { throw CancellationError() }
                    if first == nil {
                        first = .now
                        stop.finish()
                        printLine("Stopping; press Ctrl-C again to kill the nodes")
                    }
                }
            }
            try await group.next()
            group.cancelAll()
        }
    }

    /// Prints the address and process id of each node that `known` does not have yet.
    private func announce(_ mesh: DevMesh, _ known: inout [DevNode: String]) {
        for node in mesh.nodes {
            guard let addresses = node.addresses else { continue }
            let line = "  \(node.name)  \(addresses.http ?? "")  pid \(addresses.pid)"
            if known.updateValue(line, forKey: node) != line { printLine(line) }
        }
    }

    private func watch(_ mesh: DevMesh, announced: [DevNode: String], _ workers: DevWorkers, _ readiness: DevReadiness)
        async
    {
        let restarts = Task {
            var known = announced
            while true {
                try await Task.sleep(for: .milliseconds(500))
                self.announce(mesh, &known)
            }
        }
        defer { restarts.cancel() }
        var isFirst = true
        await DefinitionWatcher(directory: self.directory, interval: .milliseconds(200)).run { files in
            do {
                let definitions = try await mesh.withClient { try await $0.apply(files, isWatched: true).definitions }
                return readiness.warnings.filter(definitions, of: files)
            } catch let failure as CommandFailure {
                throw MeshError(failure.code ?? .unavailable, failure.message, hint: failure.hint)
            }
        } report: { result in
            if (try? result.get())?.isEmpty != true || workers.isEmpty {
                DevText.changes(result, in: self.directory, listsUnchanged: isFirst).forEach(printLine)
            }
            readiness.note(result)
            isFirst = false
        }
    }
}

private func absolute(_ path: String) -> String {
    let full = path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path
    return URL(filePath: full).resolvingSymlinksInPath().path
}
