internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc

struct WorkerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "worker", abstract: "Run agents in Python or TypeScript, actors or Asya handlers as a worker.",
        discussion: """
            The arguments go to 'python -m meshnode worker', which needs the Python SDK. Python is MESHNODE_PYTHON, or \
            else that of the active virtual environment, of ./.venv, or python3. The agents that .ts and .js files \
            export run on MESHNODE_NODEJS, or else node, and need the package meshnode. With --check it replays the open \
            runs against the code, executes nothing, and exits with 1 if some would stall. That code gets the variables of \
            ./.env, as under 'meshnode dev'.
            """, helpNames: [])

    @Argument(
        parsing: .captureForPassthrough, help: ArgumentHelp("FILE.py, MODULE:NAME, or FILE.ts.", valueName: "TARGET"))
    var arguments: [String] = []

    func run() async throws {
        let project = DevEnvironment(project: ".")
        if self.arguments.contains("--check") { project.load() }
        let language = WorkerLanguage(arguments: self.arguments)
        let program = language.interpreter(in: ".", adding: project.variables)
        for (name, value) in project.variables where !name.hasPrefix("MESHNODE_") {
            // The call copies both strings.
            _ = unsafe setenv(name, value, 1)
        }
        let words = [program] + language.arguments(self.arguments, stopsWithInput: false)
        // This thread blocks signals, and the worker would inherit that. The pointers are valid during each call.
        var none = sigset_t()
        _ = unsafe sigemptyset(&none)
        _ = unsafe pthread_sigmask(SIG_SETMASK, &none, nil)
        // The C strings live until this process is replaced or exits.
        let vector = unsafe words.map { unsafe strdup($0) } + [nil]
        _ = unsafe execvp(program, vector)
        throw CommandFailure("cannot run \(program)", hint: language.installHint)
    }
}
