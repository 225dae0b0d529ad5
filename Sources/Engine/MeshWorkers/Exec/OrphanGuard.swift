public import Logging
internal import Subprocess
internal import Synchronization
internal import SystemPackage

/// Sees to it that programs end with the daemon, also when it is killed and can say nothing to them any more.
///
/// A process beside the daemon is told which process groups there are, over a pipe. When the pipe ends, the daemon is gone,
/// and it kills them. A death signal (prctl) would be simpler, but reaches only the program and not what it started, and has
/// to be set between fork and exec, where nobody lets us run.
///
/// A program runs before its group is known. The process finds such a program by the `ProgramStart` in its environment.
public final class OrphanGuard: Sendable {
    private struct State {
        /// By the number of their start.
        var groups: [Int: Int32] = [:]
        var starting: Set<Int> = []
        var nextStart = 0
        /// The process has been started once, or has failed to start.
        var hasTried = false

        var line: String {
            let starts = "+\(self.starting.min() ?? self.nextStart)"
            return (self.groups.values.map(String.init) + [starts]).joined(separator: " ")
        }
    }

    private let daemon = String(UInt64.random(in: .min ... .max), radix: 16)
    private let executable: String
    private let arguments: [String]
    private let logger: Logger
    private let state = Mutex(State())
    /// The programs that wait for the process may hold all other permits.
    private let firstPermit = Mutex(SpawnPermit.take())
    private let changes: AsyncStream<Void>
    private let changed: AsyncStream<Void>.Continuation

    /// The program reads lines from its standard input, and kills the `Orphans` of the last line at the end. The first of
    /// `arguments` is its name for `ps`.
    public init(executable: String, arguments: [String], logger: Logger) {
        self.executable = executable
        self.arguments = arguments
        self.logger = logger
        (self.changes, self.changed) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    /// The first program waits up to five seconds for the process.
    func beginStart() async -> ProgramStart {
        for _ in 0..<2_500 {
            if self.state.withLock({ $0.hasTried }) { break }
            self.changed.yield()
            guard (try? await Task.sleep(for: .milliseconds(2))) != nil else { break }
        }
        return self.state.withLock { state in
            defer { state.nextStart += 1 }
            state.starting.insert(state.nextStart)
            return ProgramStart(daemon: self.daemon, number: state.nextStart)
        }
    }

    func add(_ group: Int32, for start: ProgramStart) {
        preferForOOMKill(group)
        self.set(group, for: start)
    }

    func remove(_ start: ProgramStart) { self.set(nil, for: start) }

    private func set(_ group: Int32?, for start: ProgramStart) {
        self.state.withLock { state in
            state.starting.remove(start.number)
            state.groups[start.number] = group
        }
        self.changed.yield()
    }

    /// Kills the process that holds the most memory among the programs and their children, and returns its id.
    public func killLargest() -> Int32? {
        ProcessSession.killLargest(of: self.state.withLock { Set($0.groups.values) })
    }

    /// The process is started with the first program, and again if it ends, until the task is cancelled.
    public func run() async {
        for await _ in self.changes {
            do {
                try await self.keepInformed()
            } catch {
                self.state.withLock { $0.hasTried = true }
                self.logger.warning(
                    "programs may outlive a killed daemon: the orphan guard is not running",
                    metadata: ["reason": "\(error)"])
            }
            guard !Task.isCancelled else { return }
            try? await Task.sleep(for: .seconds(1))
            self.changed.yield()
        }
    }

    private func keepInformed() async throws {
        var options = PlatformOptions()
        // What is sent to the daemon's terminal is not for it.
        options.createSession = true
        let configuration = Configuration(
            executable: .path(FilePath(self.executable)),
            arguments: Arguments(
                executablePathOverride: self.arguments.first, remainingValues: Array(self.arguments.dropFirst())),
            environment: .inherit.updating([Environment.Key(stringLiteral: ProgramStart.variable): self.daemon]),
            platformOptions: options)
        let first = self.firstPermit.withLock { $0.take() }
        guard let permit = first ?? SpawnPermit.take() else { throw Errno.tooManyOpenFiles }
        _ = try await Subprocess.run(configuration, input: .inputWriter, output: .discarded, error: .discarded) {
            execution in
            permit.release()
            self.state.withLock { $0.hasTried = true }
            repeat {
                let line = self.state.withLock { $0.line }
                _ = try await execution.standardInputWriter.write(line + "\n")
            } while await self.nextChange()
            try await execution.standardInputWriter.finish()
        }
    }

    private func nextChange() async -> Bool {
        for await _ in self.changes { return true }
        return false
    }
}
