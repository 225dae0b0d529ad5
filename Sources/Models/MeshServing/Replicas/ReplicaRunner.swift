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
    /// Ends the replica without a failure.
    struct Stopped: Error {}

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
    private var claim: GPUClaim { GPUClaim(replica: self.replica, host: self.host) }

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
        guard let options = self.deployment.model else { return try await self.startWorker() }
        let paths = try await self.unlessInterrupted { try await self.files.fetch(options, for: self.replica) }
        let resources = Engine.Resources(
            port: 0, sparePort: 0, source: paths.source, tokenizer: paths.tokenizer, commit: paths.commit,
            directory: self.files.directory)
        do {
            let binding = try await self.unlessInterrupted { try await self.bind(options, resources) }
            try binding.check(for: self.deployment, among: self.host.gpus)
            try await self.startEngine(options, resources, binding)
        } catch let failure as ReplicaFailure where self.replica.phase == .starting {
            var wasCorrupt = false
            for part in options.source?.parts ?? [] where await self.files.removeIfCorrupt(part) { wasCorrupt = true }
            guard wasCorrupt else { throw failure }
            throw ReplicaFailure("the cached file \(paths.source) was corrupt and will be downloaded again")
        }
    }

    private func startWorker() async throws {
        let own = [
            "MESHNODE_DATA": self.host.dataDirectory, "MESHNODE_WORKER": self.deployment.name,
            "MESHNODE_REPLICA": String(self.replica.entry.id),
        ]
        let defined = self.exec(self.deployment.command, [:], forced: own)
        self.replica.progress = "installing"
        var exec = try await self.unlessInterrupted { try await DeployedPrograms.prepared(defined) }
        let binding = try await self.unlessInterrupted { try await EngineBinding.plain(self.claim) }
        if !binding.devices.isEmpty {
            let added = binding.variables.filter { self.deployment.environment[$0.key] == nil }
            exec.environment = (exec.environment.filter { added[$0.key] == nil } + added.map { Label($0, $1) }).sorted()
        }
        let watch = self.watch(binding.devices, address: nil, health: nil)
        try await self.supervise(exec, port: nil, watch: watch) { try await self.untilAttached() }
    }

    private func bind(_ options: ModelOptions, _ resources: Engine.Resources) async throws -> EngineBinding {
        switch options.engine {
        case .llamaCpp:
            let binder = LlamaBinder(claim: self.claim, options: options, model: resources.source) {
                self.launch(options, resources, $0).exec
            }
            return try await binder.bind()
        case .vllm: return try await EngineBinding.sharing(self.claim, "--gpu-memory-utilization", in: options)
        case .tgi: return try await EngineBinding.sharing(self.claim, "--cuda-memory-fraction", in: options)
        case .ollama: return try await EngineBinding.ollama(self.claim)
        case .onnx, nil: return try await EngineBinding.plain(self.claim)
        }
    }

    private func launch(_ options: ModelOptions, _ resources: Engine.Resources, _ binding: EngineBinding)
        -> (engine: Engine, exec: ActorDefinition.Exec)
    {
        var resources = resources
        resources.devices = binding.devices
        let engine = Engine(self.deployment, options, resources)
        let defaults = engine.defaults.filter { ProcessInfo.processInfo.environment[$0.key] == nil }
            .merging(binding.variables) { $1 }
        let exec = self.exec(engine.command + binding.arguments, defaults, forced: engine.environment)
        return (engine, Hub.cleaningVariables(of: exec))
    }

    private func startEngine(_ options: ModelOptions, _ resources: Engine.Resources, _ binding: EngineBinding)
        async throws
    {
        // The ports are chosen last, because others may take them while the replica waits for a GPU.
        var resources = resources
        resources.port = try await Self.freePort()
        resources.sparePort = try await Self.freePort()
        let (port, sparePort) = (resources.port, resources.sparePort)
        let (engine, exec) = self.launch(options, resources, binding)
        for (path, contents) in engine.files { try ModelFiles.write(contents, to: path) }
        self.replica.fit = binding.fit
        let address = "http://127.0.0.1:\(port)"
        let watch = self.watch(binding.devices, address: address, health: engine.health)
        try await self.ports.closing(options.engine == .tgi ? [port, sparePort] : [port]) {
            try await self.supervise(exec, port: port, watch: watch) {
                while await !watch.isHealthy() { try await Task.sleep(for: .milliseconds(100)) }
                for preparation in engine.preparations { try await self.prepare(preparation, exec, at: address) }
                self.replica.fit = try await self.confirmed(binding, by: options.engine, at: address)
            }
        }
    }

    /// The definition's variables replace `defaults`, but not `forced`.
    private func exec(_ command: [String], _ defaults: [String: String], forced: [String: String])
        -> ActorDefinition.Exec
    {
        // Python holds back what it prints to a pipe. The SDKs mark their log lines as `OutputLine` describes.
        let base: [String: String] =
            self.deployment.model == nil
            ? ["PYTHONUNBUFFERED": "1", "MESHNODE_WORKER_LOG": "marked"]
            : [Inheritance.variable: Inheritance.ofEngines.text]
        let variables = base.merging(defaults) { $1 }.merging(self.deployment.environment) { $1 }.merging(forced) {
            $1
        }
        return ActorDefinition.Exec(
            command: command, environment: variables.map { Label($0, $1) }.sorted(),
            directory: self.deployment.directory)
    }

    // MARK: The process

    private func supervise(
        _ exec: ActorDefinition.Exec, port: Int?, watch: EngineWatch,
        untilReady: @escaping @Sendable () async throws -> Void
    ) async throws {
        if self.replica.stopBy != nil { throw Stopped() }
        self.replica.progress = port == nil ? "connecting" : "loading"
        let failure: String?
        do throws(HandlerStartError) {
            failure = try await SupervisedProgram.run(exec, guardian: self.host.guardian, logger: self.logger) {
                program in
                self.replica.program = program
                defer { self.replica.program = nil }
                do {
                    try await self.unlessInterrupted(program, timeout: self.deployment.startTimeout, untilReady)
                    // Engines write several lines for each request.
                    if port != nil { program.stopLogging() }
                    // A worker may have attached to another node, or without naming its replica.
                    if port == nil { self.replica.hasServed = true }
                    self.replica.phase = .ready(port: port)
                    self.logger.info("a replica is ready")
                    self.onChange()
                    try await self.unlessInterrupted(program) { try await watch.run() }
                } catch let failure as ReplicaFailure {
                    self.replica.stop()
                    return await self.kill(program, after: failure)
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

    /// Returns the reason for the ledger.
    ///
    /// An erasure cleans the log but not the ledger, so the reason quotes only a program that has served nobody.
    private func kill(_ program: SupervisedProgram, after failure: ReplicaFailure) async -> String {
        let last = await program.kill()
        guard !self.replica.hasServed else {
            program.logLastOutput(to: self.logger)
            return failure.reason + "; 'meshnode logs --all' shows its output"
        }
        // An engine with several processes ends with the traceback of the first, far below the cause.
        let errors =
            self.deployment.model == nil ? [] : program.errors.filter { error in !last.contains { $0.contains(error) } }
        return failure.reason + Self.quote(errors, as: "earlier errors", countMax: 900)
            + Self.quote(last, as: "last output", countMax: errors.isEmpty ? 1_200 : 700)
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

    private static func quote(_ lines: [String], as title: String, countMax: Int) -> String {
        let text = lines.map { printable(String($0.prefix(400))) }.joined(separator: " | ")
        return text.isEmpty ? "" : "; its \(title): " + text.suffix(countMax)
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

    private func watch(_ devices: [GPUDevice], address: String?, health: String?) -> EngineWatch {
        EngineWatch(
            replica: self.replica, host: self.host, http: self.http, address: address, health: health, devices: devices)
    }

    /// Adds what the engine says about the model that it has loaded, and what it has taken.
    private func confirmed(_ binding: EngineBinding, by engine: ModelOptions.Engine?, at address: String) async throws
        -> EngineFit
    {
        var fit = binding.fit
        if engine == .llamaCpp, let properties = await self.document(at: address + "/props") {
            fit.read(llamaProperties: properties)
        }
        if engine == .vllm {
            fit.context = await self.document(at: address + "/v1/models")?["data"]?.array?.first?["max_model_len"]?
                .integer
        }
        if engine == .ollama {
            let processes = await self.document(at: address + "/api/ps") ?? .null
            try fit.read(ollamaProcesses: processes, needsGPU: self.deployment.gpu != nil)
        }
        if !binding.devices.isEmpty { await self.host.readGPUs() }
        if self.deployment.gpu != nil { try fit.measure(self.replica, before: binding.devices, after: self.host.gpus) }
        self.replica.cards = binding.devices.map { Card($0) }
        for warning in fit.warnings {
            self.logger.warning("a replica has a warning", metadata: ["reason": "\(warning)"])
        }
        return fit
    }

    private func document(at url: String) async -> JSONValue? {
        let response = try? await self.http.execute(HTTPClientRequest(url: url), timeout: .seconds(5))
        guard let bytes = try? await response?.body.first(bytes: 1 << 20) else { return nil }
        return try? JSON.decode(JSONValue.self, from: bytes)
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
