internal import FoundationEssentials
internal import Glibc
internal import MeshClient
internal import MeshDaemon
internal import MeshGateway
internal import MeshTransport
internal import Subprocess
internal import Synchronization
internal import SystemPackage

/// Runs the nodes of a dev mesh as child processes, and restarts one that dies.
///
/// Every node's standard input is one pipe, and a node stops when that closes. So the nodes also stop when this
/// process is killed.
final class DevMesh: Sendable {
    private static let startTimeout = Duration.seconds(120)
    private static let restartTimeout = Duration.seconds(30)
    /// Long enough to watch the other nodes take over.
    private static let restartDelay = Duration.seconds(5)
    /// Settings that would make a node part of another mesh.
    private static let foreignVariables = ["CONFIG", "JOIN", "TOKEN", "TOKEN_FILE", "ADVERTISE", "DEFINITIONS", "NODE"]

    let nodes: [DevNode]
    private let project: String
    let environment: DevEnvironment
    private let http: HostPort
    private let input: FileDescriptor
    /// The other end of `input`; nil once the mesh is stopping.
    private let lifeline: Mutex<FileDescriptor?>
    /// The nodes that have been ready since this process started.
    private let started = Mutex<Set<DevNode>>([])
    /// The nodes that were stopped in order to start again.
    private let restarting = Mutex<Set<DevNode>>([])

    /// - Parameters:
    ///   - project: the working directory of the nodes, and so of the programs that they run.
    ///   - http: for the first node. If it is taken, the system picks a port.
    init(nodes: [DevNode], project: String, http: HostPort) throws {
        self.nodes = nodes
        self.project = project
        self.http = http
        self.environment = DevEnvironment(project: project)
        let pipe = try FileDescriptor.pipe()
        _ = fcntl(pipe.writeEnd.rawValue, F_SETFD, FD_CLOEXEC)
        self.input = pipe.readEnd
        self.lifeline = Mutex(pipe.writeEnd)
    }

    private var isStopping: Bool { self.lifeline.withLock { $0 == nil } }

    /// Asks all nodes to stop.
    func stop() { try? self.lifeline.withLock { $0.take() }?.close() }

    /// Returns when all nodes have stopped, and throws if one cannot start. Cancelling the task kills the nodes.
    func run() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            // A new node can join only once the first one has created the mesh.
            let first = self.nodes[0]
            for node in self.nodes {
                let waits = node != first && !node.isMember
                group.addTask {
                    while waits, !self.isStopping, !self.started.withLock({ $0.contains(first) }) {
                        try await Task.sleep(for: .milliseconds(20))
                    }
                    try await self.supervise(node)
                }
            }
            for try await _ in group {}
        }
    }

    /// Returns when every node has been ready.
    func waitUntilReady(within timeout: Duration = DevMesh.startTimeout) async throws {
        let deadline = ContinuousClock.now + timeout
        for node in self.nodes {
            while (try? await self.withClient(of: node) { try await $0.request("GET", "/readyz") }) == nil {
                guard ContinuousClock.now < deadline else {
                    throw CommandFailure(
                        "\(node.name) is not ready after \(timeout); \(node.log) ends with:",
                        hint: node.logTail,
                        status: .timedOut)
                }
                try await Task.sleep(for: .milliseconds(50))
            }
            node.rememberBind()
            self.started.withLock { _ = $0.insert(node) }
        }
    }

    /// Restarts the nodes, one at a time, whenever `.env` has changed. Until the task is cancelled.
    func followEnvironment() async {
        while (try? await Task.sleep(for: .milliseconds(500))) != nil {
            guard self.environment.load() else { continue }
            printLine("restarting the nodes with the new variables")
            for node in self.nodes where !Task.isCancelled {
                guard node.isListening, let pid = node.addresses?.pid else { continue }
                self.restarting.withLock { _ = $0.insert(node) }
                _ = kill(pid, SIGTERM)
                let deadline = ContinuousClock.now + Self.restartTimeout
                while node.addresses?.pid == pid || !node.isListening, ContinuousClock.now < deadline,
                    (try? await Task.sleep(for: .milliseconds(50))) != nil
                {}
            }
            if (try? await self.waitUntilReady(within: Self.restartTimeout)) != nil {
                printLine("the nodes have the new variables")
            }
        }
    }

    /// Talks to a node, by default to the first one that is running.
    func withClient<Result>(of node: DevNode? = nil, _ body: (NodeAPI) async throws -> Result) async throws -> Result {
        let node = node ?? self.nodes.first(where: \.isListening) ?? self.nodes[0]
        return try await body(NodeAPI(NodeAddress(node: nil, data: node.directory, tokenFile: nil, environment: [:])))
    }

    private func supervise(_ node: DevNode) async throws {
        // The path is a C string for the length of the call.
        let log = try unsafe FileDescriptor.open(
            node.log, .writeOnly, options: [.create, .truncate, .append, .closeOnExec], permissions: .ownerReadWrite)
        defer { try? log.close() }
        while !self.isStopping {
            let status = try await Subprocess.run(
                self.configuration(of: node), input: .fileDescriptor(self.input, closeAfterSpawningProcess: false),
                output: .fileDescriptor(log, closeAfterSpawningProcess: false),
                error: .fileDescriptor(log, closeAfterSpawningProcess: false)
            ).terminationStatus
            try Task.checkCancellation()
            guard !self.isStopping else { return }
            guard self.started.withLock({ $0.contains(node) }) else {
                throw CommandFailure("\(node.name) did not start; \(node.log) ends with:", hint: node.logTail)
            }
            if self.restarting.withLock({ $0.remove(node) }) != nil { continue }
            switch status {
            case .exited(0): return printLine("\(node.name) stopped")
            case .exited(let code): printLine("\(node.name) exited with \(code), see \(node.log); restarting it")
            case .signaled(let signal): printLine("\(node.name) was killed by signal \(signal); restarting it")
            }
            let restart = ContinuousClock.now + Self.restartDelay
            while !self.isStopping, ContinuousClock.now < restart { try await Task.sleep(for: .milliseconds(50)) }
        }
    }

    private func configuration(of node: DevNode) async -> Subprocess.Configuration {
        let first = self.nodes[0]
        var arguments = [
            "start", "--stop-when-input-closes", "--data", node.directory, "--name", node.name, "--profile", "local",
            "--bind", await self.bindAddress(of: node).description, "--http",
            await self.httpAddress(of: node).description,
        ]
        if node != first, let seed = first.addresses?.bind {
            arguments += ["--join", seed, "--token-file", first.directory + "/mesh.token"]
        }
        // Programs that call `meshnode` reach the node that runs them.
        var own: [String: String?] = ["MESHNODE_DATA": node.directory, "PWD": self.project]
        own["MESHNODE_RECORD_ARGUMENTS"] = "1"
        for name in Self.foreignVariables {
            own.updateValue(nil, forKey: "MESHNODE_" + name)
        }
        var options = PlatformOptions()
        // Ctrl-C is for this process only.
        options.createSession = true
        return Subprocess.Configuration(
            executable: .path("/proc/self/exe"),
            arguments: Arguments(executablePathOverride: "meshnode", remainingValues: arguments),
            environment: self.environment.environment(with: own), workingDirectory: FilePath(self.project),
            platformOptions: options)
    }

    /// The node's previous address if that is free, since the other nodes look for it there.
    private func bindAddress(of node: DevNode) async -> HostPort {
        if let previous = node.rememberBind().flatMap({ try? HostPort(parsing: $0) }),
            (try? await MeshNetwork.probe(bind: HostAndPort(host: previous.host, port: previous.port))) != nil
        {
            return previous
        }
        return HostPort(host: "127.0.0.1", port: 0)
    }

    private func httpAddress(of node: DevNode) async -> HostPort {
        if node == self.nodes[0], (try? await HTTPGateway.probe(host: self.http.host, port: self.http.port)) != nil {
            return self.http
        }
        return HostPort(host: self.http.host, port: 0)
    }
}
