internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshDaemon
internal import MeshGateway
internal import MeshRuns
internal import MeshSupport
internal import MeshWorkers

struct DeployCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "deploy", abstract: "Run a project's definitions, skills and code on the mesh.",
        discussion: """
            It stores the directory that 'meshnode dev' runs, without .env and the files that git ignores. The nodes \
            install its dependencies and start its workers. New runs then switch to this version, and open runs stay on \
            theirs. A failure or Ctrl-C before the switch changes nothing. The file \(DeploySettings.file) can \
            set the workers' replicas, requires, prefers and gpu, files to include or exclude, and which variables are \
            secrets.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: ArgumentHelp("The project's directory.", valueName: "DIRECTORY"), completion: .directory)
    var path = "."
    @Option(help: ArgumentHelp("The project's name. Default that of the directory.", valueName: "PROJECT"))
    var name: String?
    @Option(
        help: ArgumentHelp(
            "Variables for the project's workers, which are stored encrypted. Default those of the current version.",
            valueName: "FILE"), completion: .file())
    var envFile: String?
    @Option(help: ArgumentHelp("Let ${NAME} in that file take this shell's value. Repeatable.", valueName: "NAME"))
    var fromShell: [String] = []

    func validate() throws {
        if self.envFile == nil, !self.fromShell.isEmpty { throw ValidationError("--from-shell needs --env-file") }
    }

    func run() async throws {
        guard DefinitionDirectory.exists(at: self.path) else {
            throw CommandFailure(
                "there is no directory \(self.path)", hint: "name the project's directory", status: .usage)
        }
        let url = URL(filePath: self.path).absoluteURL.standardized
        let words = url.lastPathComponent.lowercased().split { !$0.isASCII || !$0.isLetter && !$0.isNumber }
        let name = self.name ?? words.joined(separator: "-")
        guard ReleaseID.isProject(name) else {
            throw CommandFailure(
                "'\(self.name ?? url.lastPathComponent)' is not a valid name for a project",
                hint: "give --name with up to \(ReleaseID.projectBytesMax) of a-z, 0-9 and -", status: .usage)
        }
        let envFile = self.envFile.map { DeployVariables(path: $0, fromShell: self.fromShell) }
        let project = try await LocalProject(at: url.resolvingSymlinksInPath().path, envFile: envFile)
        var client = try ProjectClient(of: name, for: self)
        for set in project.skills {
            for warning in set.warnings { warn(printable(warning)) }
            try await client.put("/v1/artifacts/" + SkillSet.key(of: set.version), set.archive)
        }
        let change: ProjectSwitch = try await client.post("versions", project.source)
        let size = "\(counted(project.archive.files.count, "file")), \(Human.bytes(project.archive.bytes.count))"
        client.say("Deploying version \(change.version) of \(name) (\(size))")
        if let secrets = change.secrets, !secrets.isEmpty {
            client.say(
                "  Its runs and logs will show [redacted] for the secrets in \(secrets.joined(separator: ", ")).")
            client.say(
                "  To correct that, list names under variables.plain or variables.secret in \(DeploySettings.file).")
        }
        for warning in project.warnings(given: change.variables) { warn(printable(warning)) }
        if change.needsCode { try await client.put(client.path + "/versions/" + change.version, project.archive.bytes) }
        try await client.complete(change)
    }
}

struct RollbackCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "rollback", abstract: "Give a project's new runs to an earlier version again.",
        discussion: "It brings back that version's definitions, code and variables. Open runs stay on their versions.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the project.") var project: String
    @Argument(
        help: ArgumentHelp("A version or its start. Default the latest that was not rolled back.", valueName: "VERSION")
    )
    var target: String?
    @Flag(help: "Also if that version cannot read the stored states of an actor.") var force = false
    @Flag(help: "Also if that brings back secrets that have been replaced or removed since.") var oldSecrets = false

    func run() async throws {
        var client = try ProjectClient(of: self.project, for: self)
        var change: ProjectSwitch = try await client.post("rollback", ["version": self.target].compactMapValues(\.self))
        if self.force { change.isForced = true }
        let revived = Set(change.reverted ?? []).intersection(change.secrets ?? []).sorted()
        guard revived.isEmpty || self.oldSecrets else {
            throw CommandFailure(
                "version \(change.version) would bring back the earlier values of \(revived.joined(separator: ", "))",
                hint: "to keep the current secrets, deploy the earlier code again; otherwise add --old-secrets")
        }
        client.say("Rolling \(self.project) back to version \(change.version)")
        if let names = change.reverted, !names.isEmpty {
            client.say("  These variables return to what that version had: \(names.joined(separator: ", ")).")
            client.say("  Later deploys keep them that way, unless you give --env-file.")
        }
        try await client.complete(change)
    }
}

struct DeploysCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "deploys", abstract: "List the deployed versions of projects, with their workers and open runs.")

    struct List: Decodable { var deploys: [DeployView] }

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of a project. Default all.") var project: String?

    func run() async throws {
        try await self.printResponse(List.self, "/v1/deploys" + query(["project": self.project])) { list in
            guard !list.deploys.isEmpty else { return printLine("No project is deployed; 'meshnode deploy' adds one.") }
            var table = Table([
                .flexible("PROJECT", min: 8), .left("VERSION"), .left("STATE"),
                Table.Column.left("DEPLOYED").dispensable(1),
                .right("WORKERS"), .right("OPEN"), .right("STALLED"),
            ])
            for row in list.deploys {
                let time = row.deployed.map { "\($0.prefix(19))Z" } ?? "-"
                let counts = [row.workers, row.open, row.stalled].map { String($0) }
                table.add(
                    [row.project, row.version, row.state.rawValue, time] + counts,
                    styles: row.stalled > 0 ? [6: .bad] : [:])
            }
            printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
        }
    }
}

struct UndeployCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "undeploy", abstract: "Remove a project, once its open runs have ended.",
        discussion: "Its schedules stop at once. Its sessions and the state of its actors stay.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the project.") var project: String

    func run() async throws {
        _ = try await self.withNode { try await $0.request("DELETE", "/v1/projects/" + percentEncoded(self.project)) }
        try self.output.show(["project": self.project]) {
            printLine("\(self.project) will be removed once it has no open runs")
        }
    }
}
