internal import AsyncHTTPClient
internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshMembership
internal import MeshModels
internal import MeshPlacement
internal import MeshWorkers
internal import Metrics
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// Why a replica could not start or go on, in words for its callers.
struct ReplicaFailure: Error {
    var reason: String

    init(_ reason: String) { self.reason = reason }
}

/// Runs one replica from the download to the end of its process.
struct ReplicaRunner: Sendable {
    private struct Stopped: Error {}

    private static let healthInterval = Duration.seconds(5)
    private static let missedChecksMax = 6
    /// After SIGTERM, for an engine that has no requests.
    private static let exitTimeout = Duration.seconds(5)

    let replica: LocalReplica
    let host: any ServingHost
    let http: HTTPClient
    let ports: EnginePorts
    let files: ModelFiles
    let logger: Logger
    /// Whether this worker's process has connected.
    let isAttached: @Sendable () -> Bool
    /// Called when the replica's phase has changed.
    let onChange: @Sendable () -> Void

    private var deployment: Deployment { self.replica.deployment }

    func run() async {
        self.logger.info("starting a replica")
        var failure: String?
        do { try await Secrets.within(ReleaseID(self.deployment.name)) { try await self.start() } } catch {
            if !(error is Stopped), !Task.isCancelled { failure = (error as? ReplicaFailure)?.reason ?? "\(error)" }
        }
        if let failure {
            self.logger.warning("a replica failed", metadata: ["reason": "\(failure)"])
            Counter(label: "meshnode_serving_failures_total", dimensions: [("name", self.deployment.key)]).increment()
        } else {
            self.logger.info("a replica stopped")
        }
        // The planner must not see the reservation gone while the last reading still has the memory in use.
        if !self.replica.entry.devices.isEmpty { await self.host.readGPUs() }
        self.replica.phase = .ended(failure: failure)
        self.onChange()
    }

    private func start() async throws {
        guard let options = self.deployment.model else {
            let own = [
                "MESHNODE_DATA": self.host.dataDirectory, "MESHNODE_WORKER": self.deployment.name,
                "MESHNODE_REPLICA": String(self.replica.entry.id),
            ]
            let devices = try await self.devices()
            let visible = devices.isEmpty ? [:] : GPUDevice.environment(for: devices)
            let defined = self.exec(self.deployment.command, visible, forced: own)
            self.replica.progress = "installing"
            let exec = try await self.unlessInterrupted { try await DeployedPrograms.prepared(defined) }
            return try await self.supervise(exec, port: nil) { try await self.untilAttached() }
        }
        let paths = try await self.unlessInterrupted { try await self.files.fetch(options, for: self.replica) }
        let resources = Engine.Resources(
            port: try await Self.freePort(), sparePort: try await Self.freePort(), source: paths.source,
            tokenizer: paths.tokenizer, devices: try await self.devices(), directory: self.files.directory)
        let engine = Engine(self.deployment, options, resources)
        for (path, contents) in engine.files { try ModelFiles.write(contents, to: path) }
        // A model without a reservation sees no GPU.
        let defaults = engine.defaults.filter { ProcessInfo.processInfo.environment[$0.key] == nil }
            .merging(GPUDevice.environment(for: resources.devices)) { $1 }
        let exec = self.exec(engine.command, defaults, forced: engine.environment)
        let address = "http://127.0.0.1:\(resources.port)"
        do {
            try await self.ports.closing(
                options.engine == .tgi ? [resources.port, resources.sparePort] : [resources.port]
            ) {
                try await self.supervise(exec, port: resources.port, health: address + engine.health) {
                    while await !self.isHealthy(address + engine.health) {
                        try await Task.sleep(for: .milliseconds(100))
                    }
                    for preparation in engine.preparations { try await self.prepare(preparation, exec, at: address) }
                }
            }
        } catch let failure as ReplicaFailure where self.replica.phase == .starting {
            var wasCorrupt = false
            for part in options.source?.parts ?? [] where await self.files.removeIfCorrupt(part) { wasCorrupt = true }
            guard wasCorrupt else { throw failure }
            throw ReplicaFailure("the cached file \(paths.source) was corrupt and will be downloaded again")
        }
    }

    /// The reserved devices, if the driver agrees that they have the memory.
    private func devices() async throws -> [GPUDevice] {
        let entry = self.replica.entry
        guard !entry.devices.isEmpty else { return [] }
        await self.host.readGPUs()
        let all = self.host.gpus
        return try entry.devices.map { name in
            guard let device = all.first(where: { $0.name == name }) else {
                throw ReplicaFailure("the driver no longer reports \(name)")
            }
            guard device.free >= entry.bytes else {
                throw ReplicaFailure("\(name) has \(Human.bytes(device.free)) free, \(Human.bytes(entry.bytes)) needed")
            }
            return device
        }
    }

    /// The definition's variables replace `defaults`, but not `forced`.
    private func exec(_ command: [String], _ defaults: [String: String], forced: [String: String])
        -> ActorDefinition.Exec
    {
        // Python holds back what it prints to a pipe. The SDKs mark their log lines as `OutputLine` describes.
        let output = self.deployment.model == nil ? ["PYTHONUNBUFFERED": "1", "MESHNODE_WORKER_LOG": "marked"] : [:]
        let variables = output.merging(defaults) { $1 }.merging(self.deployment.environment) { $1 }.merging(forced) {
            $1
        }
        return ActorDefinition.Exec(
            command: command, environment: variables.map { Label($0, $1) }.sorted(),
            directory: self.deployment.directory)
    }

    // MARK: The process

    private func supervise(
        _ exec: ActorDefinition.Exec, port: Int?, health: String? = nil,
        untilReady: @escaping @Sendable () async throws -> Void
    ) async throws {
        if self.replica.stopBy != nil { throw Stopped() }
        self.replica.progress = port == nil ? "connecting" : "loading"
        // Engines write several lines for each request.
        let output = port == nil ? self.logger : Logger(label: "engine") { _ in SwiftLogNoOpLogHandler() }
        let failure: String?
        do throws(HandlerStartError) {
            failure = try await SupervisedProgram.run(exec, guardian: self.host.guardian, logger: output) { program in
                do {
                    try await self.unlessInterrupted(program, timeout: self.deployment.startTimeout, untilReady)
                    self.replica.phase = .ready(port: port)
                    self.logger.info("a replica is ready")
                    self.onChange()
                    try await self.unlessInterrupted(program) { try await self.watch(health) }
                } catch let failure as ReplicaFailure {
                    self.replica.stop()
                    return failure.reason + Self.quote(await program.kill())
                } catch {
                    await self.finish(program)
                }
                return nil
            }
        } catch {
            if error.isShortage { throw ReplicaFailure("\(error.message); \(error.hint)") }
            let field = self.deployment.command.isEmpty ? "spec.program" : "spec.command"
            throw ReplicaFailure("\(error.message); install it on that node, or correct \(field)")
        }
        if let failure { throw ReplicaFailure(failure) }
    }

    /// Runs `work` until the replica is to stop, the program ends, or the timeout passes.
    private func unlessInterrupted<Value: Sendable>(
        _ program: SupervisedProgram? = nil, timeout: Duration? = nil,
        _ work: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let began = ContinuousClock.now
        return try await withThrowingTaskGroup(of: Value.self) { group in
            group.addTask { try await work() }
            group.addTask {
                let (subject, goal) =
                    self.deployment.model == nil ? ("worker", "connect") : ("engine", "become healthy")
                while true {
                    let version = self.replica.changed.version
                    if self.replica.stopBy != nil { throw Stopped() }
                    if let exit = program?.exit { throw ReplicaFailure("the \(subject) ended: \(exit)") }
                    if let timeout, ContinuousClock.now > began + timeout {
                        throw ReplicaFailure(
                            "the \(subject) did not \(goal) within spec.start_timeout, which is "
                                + Human.duration(seconds: timeout / .seconds(1)))
                    }
                    try await self.replica.changed.wait(after: version)
                }
            }
            defer { group.cancelAll() }
            guard let value = try await group.next() else { throw Stopped() }
            return value
        }
    }

    /// An engine finishes its requests before SIGTERM, and a worker finishes its steps after it.
    private func finish(_ program: SupervisedProgram) async {
        func wait(until limit: ContinuousClock.Instant? = nil, while isBusy: () -> Bool = { true }) async {
            while isBusy(), program.exit == nil, let deadline = limit ?? self.replica.stopBy, .now < deadline {
                guard (try? await Task.sleep(for: .milliseconds(20))) != nil else { return }
            }
        }
        await wait { self.replica.activity.requests > 0 }
        program.terminate()
        await wait(until: self.deployment.model == nil ? nil : .now + Self.exitTimeout)
    }

    private static func quote(_ lines: [String]) -> String {
        let text = lines.map { printable(String($0.prefix(300))) }.joined(separator: " | ")
        return text.isEmpty ? "" : "; its last output: " + text.suffix(1_200)
    }

    // MARK: Health

    private func untilAttached() async throws {
        // The count may still include a process that has just ended.
        var confirmations = 0
        while confirmations < 4 {
            try await Task.sleep(for: .milliseconds(250))
            confirmations = self.isAttached() ? confirmations + 1 : 0
        }
    }

    /// Throws when an engine has stopped answering.
    private func watch(_ health: String?) async throws {
        var missed = 0
        while missed < Self.missedChecksMax {
            try await Task.sleep(for: Self.healthInterval)
            if let health { missed = await self.isHealthy(health) ? 0 : missed + 1 }
        }
        throw ReplicaFailure("the engine failed \(missed) health checks in a row")
    }

    private func isHealthy(_ url: String) async -> Bool {
        let response = try? await self.http.execute(HTTPClientRequest(url: url), timeout: .seconds(5))
        _ = try? await response?.body.first(bytes: 4_096)
        return response.map { 200..<300 ~= $0.status.code } ?? false
    }

    private func prepare(_ preparation: Engine.Preparation, _ exec: ActorDefinition.Exec, at address: String)
        async throws
    {
        switch preparation {
        case .run(let arguments):
            var exec = exec
            exec.command = exec.command.prefix(1) + arguments
            switch await ProgramRun.run(exec, input: [], outputBytesMax: 1_024, guardian: self.host.guardian) {
            case .succeeded: return
            case .notStarted(let reason): throw ReplicaFailure(reason)
            case .failed(let status, let output):
                let last = String(decoding: output, as: UTF8.self).split(whereSeparator: \.isNewline).last ?? ""
                throw ReplicaFailure(
                    "'\(exec.command.prefix(2).joined(separator: " "))' \(status): \(printable(String(last.suffix(300))))"
                )
            }
        case .post(let path, let body):
            var request = HTTPClientRequest(url: address + path)
            request.method = .POST
            request.body = .bytes(ByteBuffer(bytes: JSON.encode(body)))
            let (status, text): (UInt, [UInt8])
            do {
                let response = try await self.http.execute(request, deadline: .distantFuture)
                (status, text) = (response.status.code, try await response.body.first(bytes: 300))
            } catch {
                throw ReplicaFailure("the engine did not load the model: \(NetworkFailure(error, hiding: nil).message)")
            }
            guard status != 200 else { return }
            throw ReplicaFailure(
                "the engine did not load the model: \(printable(String(decoding: text, as: UTF8.self)))")
        }
    }

    private static func freePort() async throws -> Int {
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let port = listener.localAddress?.port
        try await listener.close()
        guard let port else { throw ReplicaFailure("there is no free port on 127.0.0.1") }
        return port
    }
}
