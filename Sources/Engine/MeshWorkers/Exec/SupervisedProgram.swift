public import Logging
public import MeshAPI
internal import MeshCore
public import MeshPlacement
internal import Subprocess
internal import Synchronization

/// A long-running program, in the same surroundings as an actor's program.
public final class SupervisedProgram: Sendable {
    private static let linesKept = 8
    private static let errorsKept = 4
    private static let loggedMax = (lines: 500, seconds: 5)

    private let execution: ExecProcess.Running
    private let output = Mutex<(lines: [String], errors: [String], openStreams: Int)>(([], [], 2))
    private let isLogged = Atomic(true)

    private init(_ execution: ExecProcess.Running) { self.execution = execution }

    /// Starts the program and lends it to `body`. Its whole session has been killed when this returns.
    ///
    /// - Parameter logger: receives the program's output.
    public static func run<Value: Sendable>(
        _ exec: ActorDefinition.Exec, guardian: OrphanGuard?, logger: Logger,
        _ body: (SupervisedProgram) async -> Value
    ) async throws(HandlerStartError) -> Value {
        guard let permit = SpawnPermit.take() else { throw ExecHandlers.shortage("file descriptors") }
        do {
            return try await ExecHandlers.spawn(exec, guardian: guardian) { execution in
                permit.release()
                return await SupervisedProgram(execution).lend(to: body, logger: logger)
            }.closureResult
        } catch let error as SubprocessError {
            let failure = ExecHandlers.startError(error, exec)
            if failure.isShortage { throw failure }
            throw HandlerStartError(failure.message)
        } catch {
            throw HandlerStartError("cannot run '\(exec.command.first ?? "")': \(error)")
        }
    }

    /// How it ended, or nil while it runs.
    public var exit: String? { ExitStatus(of: self.execution.processIdentifier.value)?.description }

    /// The last distinct exceptions in its output, such as `ValueError: ...`, with the oldest first.
    public var errors: [String] { self.output.withLock { $0.errors }.map { Secrets.redactor.redact($0) } }

    /// Logs no further output, and forgets the errors so far.
    public func stopLogging() {
        self.isLogged.store(false, ordering: .relaxed)
        self.output.withLock { $0.errors = [] }
    }

    /// Forgets the lines and the errors that it has written so far.
    public func forgetOutput() { self.output.withLock { ($0.lines, $0.errors) = ([], []) } }

    /// Logs its errors and its last lines, unless the log has had all of its output.
    public func logLastOutput(to logger: Logger) {
        guard !self.isLogged.load(ordering: .relaxed) else { return }
        // With the lock held, no line reaches the log after `forgetOutput` has returned.
        self.output.withLock { output in
            let errors = output.errors.filter { error in !output.lines.contains { $0.contains(error) } }
            for line in errors + output.lines { logger.warning("\(Secrets.redactor.redact(line))") }
        }
    }

    /// Sends SIGTERM to the program, which is expected to end its children.
    public func terminate() { try? self.execution.send(signal: .terminate, toProcessGroup: false) }

    /// Kills the program and its children, and returns the last lines that it wrote.
    public func kill() async -> [String] {
        try? self.execution.send(signal: .kill, toProcessGroup: true)
        // A launcher may give its children process groups of their own, and they hold the GPU memory.
        ProcessSession.killAll(of: self.execution.processIdentifier.value)
        for _ in 0..<50 where self.output.withLock({ $0.openStreams > 0 }) {
            try? await Task.sleep(for: .milliseconds(20))
        }
        return self.output.withLock { $0.lines }.map { Secrets.redactor.redact($0) }
    }

    private func lend<Value>(to body: (SupervisedProgram) async -> Value, logger: Logger) async -> Value {
        try? await self.execution.standardInputWriter.finish()
        let readers = Task {
            async let output: Void = self.read(self.execution.standardOutput, into: logger)
            await self.read(self.execution.standardError, into: logger)
            await output
        }
        let value = await body(self)
        _ = await self.kill()
        readers.cancel()
        await readers.value
        return value
    }

    private func noteError(in line: String) {
        guard let mark = line.firstRange(of: "Error: ") ?? line.firstRange(of: "Exception: ") else { return }
        // A prefix names the process and the time, and differs between the repeats of one error.
        let start = line[..<mark.lowerBound].lastIndex(of: " ").map(line.index(after:)) ?? line.startIndex
        let error = String(line[start...])
        self.output.withLock {
            if !$0.errors.contains(error) { $0.errors = ($0.errors + [error]).suffix(Self.errorsKept) }
        }
    }

    private func read(_ stream: SubprocessOutputSequence, into logger: Logger) async {
        var buffers = stream.makeAsyncIterator()
        var splitter = LineSplitter(lineBytesMax: 4096)
        var window = ContinuousClock.now
        // Chatter must not use up the room for a traceback.
        var logged = (mild: 0, severe: 0)
        // The program has already chosen how much to log.
        var logger = logger
        if logger.logLevel <= .info { logger.logLevel = .trace }
        func keep(_ split: [LineSplitter.Line]) {
            if ContinuousClock.now - window >= .seconds(Self.loggedMax.seconds) { (window, logged) = (.now, (0, 0)) }
            let lines = split.map { OutputLine(String(decoding: $0.bytes, as: UTF8.self)) }.filter { !$0.text.isEmpty }
            self.output.withLock { $0.lines = ($0.lines + lines.map(\.text)).suffix(Self.linesKept) }
            for line in lines {
                self.noteError(in: line.text)
                guard self.isLogged.load(ordering: .relaxed) else { continue }
                if line.level < .warning { logged.mild += 1 } else { logged.severe += 1 }
                let count = line.level < .warning ? logged.mild : logged.severe
                if count <= Self.loggedMax.lines {
                    // The log's own redactor does not know the secrets of a definition that has just been applied.
                    let text = Secrets.redactor.redact(line.text)
                    logger.log(level: line.level, "\(text)", metadata: line.metadata)
                } else if count == Self.loggedMax.lines + 1 {
                    logger.warning("it writes too much, so lines are dropped for up to \(Self.loggedMax.seconds) s")
                }
            }
        }
        while let buffer = try? await buffers.next() { keep(splitter.add(buffer.bytes)) }
        keep(splitter.add([UInt8(ascii: "\n")].raw))
        self.output.withLock { $0.openStreams -= 1 }
    }
}
