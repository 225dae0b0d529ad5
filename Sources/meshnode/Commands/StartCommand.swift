internal import ArgumentParser
internal import Glibc
internal import MeshDaemon

struct StartCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "start", abstract: "Run the daemon in the foreground.",
        discussion: """
            Creates a mesh, resumes the mesh in the data directory, or joins one with --join and a token. Every flag \
            can also be set as MESHNODE_NAME in the environment or in the --config file. 'meshnode config' shows each \
            effective value and its source.
            """)

    @OptionGroup var options: NodeOptions
    /// For the nodes of `meshnode dev`, which must not outlive it.
    @Flag(help: .private) var stopWhenInputCloses = false

    func run() async throws {
        if getpid() == 1 { try runAsInit() }
        var configuration = try self.options.resolve()
        if case .flag = configuration.origins["token"] {
            warn("the value of --token shows in ps; use --token-file or MESHNODE_TOKEN")
        }
        // After a restart the data directory has the token, and a pipe would not give it again.
        if configuration.token == nil, let file = configuration.tokenFile, !FullDiskRestart().hasHappened {
            configuration.token = try readText(file, limit: 64 << 10).split(whereSeparator: \.isWhitespace).joined()
        }
        if let directory = configuration.definitions, !DefinitionDirectory.exists(at: directory) {
            throw CommandFailure(
                "there is no directory \(directory)", hint: "create it, or name another with --definitions",
                status: .usage)
        }
        if self.stopWhenInputCloses {
            // The nodes of a dev mesh stop together, so waiting for another to take over is in vain.
            configuration.turnsGrace = .seconds(2)
            startThread {
                // Without requested events, `poll` returns only when the other end is closed.
                var input = pollfd(fd: STDIN_FILENO, events: 0, revents: 0)
                while unsafe poll(&input, 1, -1) < 0, errno == EINTR {}
                kill(getpid(), SIGTERM)
            }
        }
        // Children that the daemon starts, and their children, would inherit it.
        _ = unsafe unsetenv("MESHNODE_TOKEN")
        try await Daemon.run(configuration) { [options] in try options.resolve() }
    }
}
