internal import FoundationEssentials
public import Logging
public import MeshAPI
public import MeshCore
internal import MeshMailboxes
internal import MeshMembership
public import MeshPlacement
internal import Subprocess
internal import SystemPackage

/// Runs actors as programs: one process per activation, one line of JSON per message and per answer (`docs/guides/actors.md`).
public struct ExecHandlers: ActorHandlers {
    private let logger: Logger
    private let guardian: OrphanGuard?
    private let node: String?

    /// With a `guardian` no program outlives the daemon, however the daemon ends. Crash reports name the `node`.
    public init(logger: Logger, guardian: OrphanGuard? = nil, node: String? = nil) {
        self.node = node
        self.logger = logger
        self.guardian = guardian
    }

    public func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        let exec =
            switch definition.handler {
            case .exec(let exec): exec.resolved()
            case .named(let kind, _): throw HandlerStartError("the handler of \(path) is a \(kind), not a program")
            }
        guard let permit = SpawnPermit.take() else { throw Self.shortage("file descriptors") }
        do {
            _ = try await Self.spawn(exec, guardian: self.guardian) { execution in
                permit.release()
                await Secrets.within(DeployedPrograms.release(of: exec)) {
                    await self.converse(with: execution, exec: exec, retry: definition.retry, path: path, turns)
                }
            }
        } catch let error as SubprocessError {
            throw Self.startError(error, exec)
        } catch {
            throw HandlerStartError("cannot run '\(exec.command.first ?? "")': \(error)")
        }
    }

    private func converse(
        with execution: ExecProcess.Running, exec: ActorDefinition.Exec, retry: RetryPolicy?, path: ActorPath,
        _ turns: (any ActorHandler) async -> Void
    ) async {
        var logger = self.logger
        logger[metadataKey: "path"] = "\(path)"
        logger[metadataKey: "pid"] = "\(execution.processIdentifier.value)"
        logger.debug("started a program", metadata: ["command": "\(exec.command.joined(separator: " "))"])
        let log = ProgramLog(logger)
        let process = ExecProcess(execution, timeout: exec.timeout, retry: retry, log: log, node: self.node)
        await withTaskGroup { group in
            group.addTask { await process.readAnswers() }
            group.addTask { await log.relay(execution.standardError) }
            await turns(process)
            await process.end()
            group.cancelAll()
        }
        logger.debug("stopped a program")
    }

    /// Starts the program and runs `body`. If the daemon is killed in between, `guardian` kills the program.
    static func spawn<Value>(
        _ exec: ActorDefinition.Exec, guardian: OrphanGuard?, _ body: (ExecProcess.Running) async -> Value
    ) async throws -> ExecutionResult<Value, SequenceOutput, SequenceOutput> {
        let exec = try await DeployedPrograms.prepared(exec)
        let start = await guardian?.beginStart()
        defer { if let start { guardian?.remove(start) } }
        return try await Subprocess.run(
            self.configuration(of: exec, start: start), input: .inputWriter, output: .sequence, error: .sequence
        ) { execution in
            guard let guardian, let start else { return await body(execution) }
            guardian.add(execution.processIdentifier.value, for: start)
            // The group's id is free once the program is reaped, which follows this closure.
            defer { guardian.remove(start) }
            return await body(execution)
        }
    }

    private static func configuration(of exec: ActorDefinition.Exec, start: ProgramStart?) -> Configuration {
        let program = exec.command.first ?? ""
        var options = PlatformOptions()
        // A session of its own: a Ctrl-C at the daemon's terminal is the daemon's affair, and the group can be killed
        // as one.
        options.createSession = true
        var variables: [Environment.Key: String?] = [:]
        let inheritance = Inheritance(text: exec.environment.last { $0.key == Inheritance.variable }?.value)
        for name in Secrets.environment.keys where !inheritance.includes(name) {
            variables[Environment.Key(stringLiteral: name)] = .some(nil)
        }
        for variable in exec.environment where variable.key != Inheritance.variable {
            variables[Environment.Key(stringLiteral: variable.key)] = variable.value
        }
        if let start { variables[Environment.Key(stringLiteral: ProgramStart.variable)] = start.description }
        return Configuration(
            executable: program.contains("/") ? .path(FilePath(program)) : .name(program),
            arguments: Arguments(Array(exec.command.dropFirst())), environment: .inherit.updating(variables),
            workingDirectory: exec.directory.map { FilePath($0) }, platformOptions: options)
    }

    static func shortage(_ resource: String) -> HandlerStartError {
        HandlerStartError(
            "no capacity: the node is out of \(resource)",
            hint: "raise the daemon's limits to run more programs at once",
            isShortage: true)
    }

    static func startError(_ error: SubprocessError, _ exec: ActorDefinition.Exec) -> HandlerStartError {
        let program = exec.command.first ?? ""
        if let cause = error.underlyingError {
            if [.tooManyOpenFiles, .tooManyOpenFilesInSystem].contains(cause) {
                return self.shortage("file descriptors")
            }
            if [.resourceTemporarilyUnavailable, .noMemory].contains(cause) {
                return self.shortage("processes or memory")
            }
        }
        switch error.code {
        case .executableNotFound:
            return MissingProgram(program, directory: exec.directory, path: ProcessInfo.processInfo.environment["PATH"])
                .error
        case .failedToChangeWorkingDirectory:
            return HandlerStartError(
                "cannot enter the directory '\(exec.directory ?? "")' of the program '\(program)'",
                hint: "create it on this node, or correct spec.handler.exec.directory")
        default:
            return HandlerStartError(
                "the program '\(program)' could not be run: \(error)",
                hint: "check that it is executable by the user of the daemon")
        }
    }
}
