internal import ArgumentParser
internal import Glibc
internal import MeshDaemon

/// One binary: the daemon and the tool that talks to it.
@main
struct Meshnode: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "meshnode",
        abstract: "Runs AI agents and other durable actors on a mesh of machines.",
        discussion: """
            Write an agent, try it on this machine, and deploy it to a running mesh:

              meshnode new project hello && cd hello    # then put your key into .env
              meshnode dev
              meshnode run hello "Where is order 7?"    # in a second terminal
              meshnode deploy --node https://node-a:7950
            """,
        version: version,
        subcommands: [ReadGPUsCommand.self, GuardCommand.self, ReadHTMLCommand.self],
        groupedSubcommands: [
            CommandGroup(
                name: "Everyday",
                subcommands: [
                    NewCommand.self, DevCommand.self, RunCommand.self, ChatCommand.self, RunsCommand.self,
                    DeployCommand.self, StatusCommand.self, LogsCommand.self,
                ]),
            CommandGroup(
                name: "Agent",
                subcommands: [
                    AgentsCommand.self, SessionsCommand.self, FilesCommand.self, EvalCommand.self, RAGCommand.self,
                    MCPCommand.self, FlowCommand.self, QueueCommand.self, CostCommand.self, UsersCommand.self,
                ]),
            CommandGroup(
                name: "Deployment",
                subcommands: [
                    DeploysCommand.self, RollbackCommand.self, UndeployCommand.self, ApplyCommand.self,
                    GetCommand.self, DeleteCommand.self, SecretsCommand.self, ModelsCommand.self, WorkerCommand.self,
                    WorkersCommand.self,
                ]),
            CommandGroup(
                name: "Actor",
                subcommands: [
                    SendCommand.self, CallCommand.self, ActorsCommand.self, ExplainCommand.self, ScheduleCommand.self,
                    DeadLettersCommand.self, StateCommand.self, RestartCommand.self, KVCommand.self,
                ]),
            CommandGroup(
                name: "Mesh",
                subcommands: [
                    StartCommand.self, TokenCommand.self, InitCommand.self, MembersCommand.self, SettingsCommand.self,
                    DrainCommand.self, LeaveCommand.self, KeysCommand.self, APIKeyCommand.self, EventCommand.self,
                    EvictCommand.self, RecoverCommand.self, BackupCommand.self, RestoreCommand.self,
                    ResumeCommand.self, AuditCommand.self,
                ]),
            CommandGroup(
                name: "Diagnostic",
                subcommands: [
                    DoctorCommand.self, CapabilitiesCommand.self, PartitionsCommand.self, DataCommand.self,
                    DiskCommand.self,
                    ConfigCommand.self,
                ]),
            CommandGroup(name: "Other", subcommands: [VersionCommand.self, CompletionCommand.self]),
        ])

    static let version = Daemon.version

    /// In place of the parser's own `main`: the exit statuses are ours.
    static func main() async {
        do {
            try self.checkArguments()
            var command = try await self.asyncParseAsRoot()
            if let command = command as? any DataDirectoryCommand {
                try command.directory.check(beside: command.client.dataDirectory)
            }
            if var command = command as? any AsyncParsableCommand {
                try await command.run()
            } else {
                try command.run()
            }
        } catch {
            Glibc.exit(self.report(error).rawValue)
        }
    }

    /// Arguments arrive here as text with every byte that is not UTF-8 replaced: to go on would be to send something else
    /// than what was given.
    private static func checkArguments() throws {
        for index in 0..<Int(CommandLine.argc) {
            guard let argument = unsafe CommandLine.unsafeArgv[index] else { return }
            let bytes = unsafe UnsafeBufferPointer(start: argument, count: strlen(argument)).map {
                UInt8(bitPattern: $0)
            }
            guard String(validating: bytes, as: UTF8.self) == nil else { continue }
            throw CommandFailure(
                "argument \(index) is not UTF-8: '\(String(decoding: bytes, as: UTF8.self).prefix(64))'",
                hint: "pass binary data on standard input with -, or with --file",
                status: .usage)
        }
    }
}
