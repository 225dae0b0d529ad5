internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import Subprocess
internal import Synchronization
internal import SystemPackage

/// Runs the workers of a project, and restarts them all when any of its source files or its `.env` is saved.
final class DevWorkers: Sendable {
    enum State: Equatable {
        case starting
        /// It leads a session of this id.
        case running(pid: Int32)
        /// It waits for the next save.
        case failed
    }

    private static let interval = Duration.milliseconds(250)

    private let project: String
    /// Workers connect to this node first.
    private let node: DevNode
    private let environment: DevEnvironment
    private let current = Mutex<[String: State]?>(nil)

    init(project: String, node: DevNode, environment: DevEnvironment) {
        self.project = project
        self.node = node
        self.environment = environment
    }

    /// By the name of the worker; nil while the project is being read.
    var states: [String: State]? { self.current.withLock { $0 } }

    var isEmpty: Bool { DevProject(directory: self.project).plan.workers.isEmpty }

    /// Until the task is cancelled.
    func run() async {
        var named: [String] = []
        while !Task.isCancelled {
            let project = DevProject(directory: self.project)
            let variables = self.environment.variables
            let (workers, skipped) = project.plan
            // One for each worker, because Node makes its input non-blocking.
            guard let pipes = try? workers.map({ _ in try FileDescriptor.pipe() }) else { return }
            for pipe in pipes { _ = fcntl(pipe.writeEnd.rawValue, F_SETFD, FD_CLOEXEC) }
            for file in skipped where !named.contains(file) {
                printLine(printable("not running \(file): its directory is not a package; add an __init__.py"))
            }
            if let first = project.unsearched, !named.contains(first) {
                printLine(
                    printable(
                        "not looking for workers in \(first) and further directories, after \(DevProject.entriesMax) files; "
                            + "move data out of the project, or into a directory whose name begins with a dot"))
            }
            named = skipped + [project.unsearched].compactMap(\.self)
            self.current.withLock { $0 = Dictionary(workers.map { ($0.name, State.starting) }) { $1 } }
            await withDiscardingTaskGroup { group in
                // Not cancelled with this task: a worker drains when the pipe closes.
                let tasks = zip(workers, pipes).map { worker, pipe in
                    Task { await self.supervise(worker, in: project, input: pipe.readEnd) }
                }
                var seen = project
                while (try? await Task.sleep(for: Self.interval)) != nil, self.environment.variables == variables {
                    let now = DevProject(directory: self.project)
                    if now.needsRestart(since: seen, running: workers) { break }
                    seen = now
                }
                self.current.withLock { $0 = nil }
                for pipe in pipes { try? pipe.writeEnd.close() }
                for task in tasks { group.addTask { await task.value } }
            }
            for pipe in pipes { try? pipe.readEnd.close() }
        }
    }

    /// A worker that exits with an error has said why, and waits for the next save. One that was killed starts again.
    private func supervise(_ worker: DevProject.Worker, in project: DevProject, input: FileDescriptor) async {
        let program = worker.language.interpreter(in: self.project, adding: self.environment.variables)
        let note = { (state: State) in self.current.withLock { $0?[worker.name] = state } }
        defer { note(.failed) }
        while !Self.isClosed(input) {
            printLine(printable("running \(worker.name)"))
            let status = try? await Subprocess.run(
                self.configuration(program, worker, sourceRoot: project.sourceRoot),
                input: .fileDescriptor(input, closeAfterSpawningProcess: false),
                output: .fileDescriptor(.standardOutput, closeAfterSpawningProcess: false),
                error: .fileDescriptor(.standardError, closeAfterSpawningProcess: false)
            ) { note(.running(pid: $0.processIdentifier.value)) }.terminationStatus
            guard !Self.isClosed(input) else { return }
            switch status {
            case nil:
                return printLine(printable("cannot run \(program); \(worker.language.installHint)"))
            case .exited(let code):
                return printLine(printable("\(worker.name) exited with \(code); save it to run it again"))
            case .signaled(let signal): printLine(printable("\(worker.name) was killed by signal \(signal)"))
            }
            try? await Task.sleep(for: .seconds(1))
        }
    }

    private func configuration(_ program: String, _ worker: DevProject.Worker, sourceRoot: String?)
        -> Subprocess.Configuration
    {
        var options = PlatformOptions()
        // Ctrl-C is for this process only.
        options.createSession = true
        // A cached module is trusted if its source has the same size and was saved in the same second.
        var own: [String: String?] = [
            "MESHNODE_DATA": self.node.directory, "MESHNODE_NODE": nil,
            "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1", "PWD": self.project,
        ]
        if let sourceRoot {
            let given = self.environment.variables["PYTHONPATH"] ?? ProcessInfo.processInfo.environment["PYTHONPATH"]
            own["PYTHONPATH"] = [given, sourceRoot].compactMap { $0 }.joined(separator: ":")
        }
        return Subprocess.Configuration(
            executable: program.contains("/") ? .path(FilePath(program)) : .name(program),
            arguments: Arguments(worker.language.arguments(worker.targets, stopsWithInput: true)),
            environment: self.environment.environment(with: own), workingDirectory: FilePath(self.project),
            platformOptions: options)
    }

    private static func isClosed(_ input: FileDescriptor) -> Bool {
        var entry = pollfd(fd: input.rawValue, events: Int16(POLLIN), revents: 0)
        // The pointer is valid for the length of the call.
        return unsafe poll(&entry, 1, 0) > 0
    }
}
