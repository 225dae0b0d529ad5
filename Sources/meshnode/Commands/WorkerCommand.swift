internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc

struct WorkerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "worker", abstract: "Run Python agents, actors or Asya handlers as a worker.",
        discussion: """
            The arguments go to 'python -m meshnode worker', which needs the Python SDK. Python is MESHNODE_PYTHON, or \
            else that of the active virtual environment, of ./.venv, or python3. With --check it replays the open runs \
            against the code, executes nothing, and exits with 1 if some would stall. That code gets the variables of \
            ./.env, as under 'meshnode dev'.
            """, helpNames: [])

    @Argument(parsing: .captureForPassthrough, help: ArgumentHelp("FILE.py, or MODULE:NAME.", valueName: "TARGET"))
    var arguments: [String] = []

    func run() async throws {
        let project = DevEnvironment(project: ".")
        if self.arguments.contains("--check") { project.load() }
        let python = PythonWorker.interpreter(in: ".", adding: project.variables)
        for (name, value) in project.variables where !name.hasPrefix("MESHNODE_") {
            // The call copies both strings.
            _ = unsafe setenv(name, value, 1)
        }
        let words = [python] + PythonWorker.arguments(self.arguments, stopsWithInput: false)
        // This thread blocks signals, and Python would inherit that. The pointers are valid during each call.
        var none = sigset_t()
        _ = unsafe sigemptyset(&none)
        _ = unsafe pthread_sigmask(SIG_SETMASK, &none, nil)
        // The C strings live until this process is replaced or exits.
        let vector = unsafe words.map { unsafe strdup($0) } + [nil]
        _ = unsafe execvp(python, vector)
        throw CommandFailure("cannot run \(python)", hint: "install Python 3.10 or later, or set MESHNODE_PYTHON")
    }
}

/// How the command line starts the Python SDK's worker.
enum PythonWorker {
    private static let start = """
        import importlib.util, runpy, sys
        found = importlib.util.find_spec("meshnode")
        if not found or not found.origin:
            sys.exit(f"error: {sys.executable} lacks the meshnode SDK; pip install meshnode's wheel, or cluster/sdk/python of its source")
        runpy.run_module("meshnode", run_name="__main__", alter_sys=True)
        """
    /// The worker drains when its input closes, and is ended if that takes long.
    private static let watchInput = """
        import os, signal, threading, time
        def watch(input):
            os.read(input, 1)
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(3)
            os.write(2, b"dev ends a worker after 3 s; its unfinished steps will execute again\\n")
            os._exit(0)
        threading.Thread(target=watch, args=(os.dup(0),), daemon=True).start()
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)

        """

    static func interpreter(in directory: String, adding variables: [String: String] = [:]) -> String {
        let environment = ProcessInfo.processInfo.environment.merging(variables) { $1 }
        let candidates = [environment["VIRTUAL_ENV"], directory + "/.venv"].compactMap { $0.map { $0 + "/bin/python" } }
        return environment["MESHNODE_PYTHON"] ?? candidates.first(where: FileManager.default.isExecutableFile)
            ?? "python3"
    }

    static func arguments(_ targets: [String], stopsWithInput: Bool) -> [String] {
        ["-c", (stopsWithInput ? self.watchInput : "") + self.start, "worker"] + targets
    }
}
