internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshDaemon
internal import MeshRunActors

struct BackupCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Write a consistent backup of the whole mesh, or verify one.",
        discussion: """
            Writes pause for a moment. A backup holds all messages, states and definitions, compressed with LZ4 and \
            unencrypted. Once it is written whole, the mesh records its time for meshnode_backup_age_seconds. If a \
            pipe's reader may still fail to store it, pass --no-record, and read the stored copy back with --verify \
            --record.
            """)

    private struct Result: Encodable {
        var file: String
        var bytes: Int
    }

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(
        help: "A file, or - for a pipe. An existing backup is replaced once the new one is complete.",
        completion: .file())
    var file: String
    @Flag(help: "Read the backup instead, and check all of it. This needs no node.") var verify = false
    @Flag(inversion: .prefixedNo, help: "Record it as the mesh's last backup. The default, except with --verify.")
    var record: Bool?
    @Flag(help: "Write the backup without compression.") var uncompressed = false
    @Flag(help: "Also replace a file that is not a backup.") var force = false
    @OptionGroup var kept: KeptKeysOptions

    func validate() throws {
        if self.kept.keys != nil, !self.verify {
            throw ValidationError("a backup never holds keys; --keys is for --verify and for 'meshnode restore'")
        }
        if self.force, self.verify || self.file == "-" {
            throw ValidationError("--force is for replacing a file, and none is written; leave it out")
        }
        if self.uncompressed, self.verify {
            throw ValidationError("--verify reads either form; leave out --uncompressed")
        }
        guard self.file == "-", !self.verify, !self.output.isText else { return }
        throw ValidationError("standard output carries the backup; leave out --format, or name a file")
    }

    func run() async throws {
        guard !self.verify else { return try await self.check() }
        var result = Result(file: self.file, bytes: 0)
        var start = [UInt8]()
        try await self.withNode(silenceMax: NodeAPI.downloadSilenceMax) { node in
            try await BackupOutput.write(to: self.file, force: self.force) { write in
                let compressor = self.uncompressed ? nil : try BackupCompressor()
                try await node.download("POST", "/v1/backup", headers: [("Prefer", "no-record")]) { bytes in
                    let stored = try compressor?.compress(bytes) ?? bytes
                    try write(stored)
                    result.bytes += stored.count
                    start += bytes.prefix(BackupOrigin.bytesMax - start.count)
                }
                let end = try compressor?.compress(nil) ?? []
                try write(end)
                result.bytes += end.count
            }
        }
        // The backup is good, also if the mesh cannot record it.
        do { if self.record != false { try await self.note(BackupOrigin(start: start)) } } catch let error
            as CommandFailure where self.record == nil
        { warn("the backup is complete, but the mesh has not recorded its time: \(error.message)") }
        guard self.file != "-" else { return }
        try self.output.show(result) { printLine("wrote \(Human.bytes(result.bytes)) to \(self.file)") }
    }

    private func check() async throws {
        let input = try BackupInput(self.file)
        let report = try input.verify(keys: self.kept.keys)
        try self.output.show(ReportView(report, of: input)) {
            printLine(
                "the backup is intact: mesh \(report.origin.mesh) at \(report.origin.time), "
                    + "with \(counted(report.openRuns.count, "open run"))")
            guard self.kept.keys != nil else { return }
            let losses = report.caveats.filter { ["secrets", "project_variables"].contains($0.kind) }
            for loss in losses { printCaveat(loss) }
            if losses.isEmpty {
                printLine("the keys decrypt all of its stored secrets and the variables of its projects")
            }
        }
        if self.kept.keys != nil { try report.requireNoLoss(hint: "copy the keys again from a member") }
        if self.record == true { try await self.note(report.origin) }
    }

    private func note(_ origin: BackupOrigin) async throws {
        let path = "/v1/backup/record?mesh=\(origin.mesh)&taken_at_ms=\(origin.milliseconds)"
        _ = try await self.withNode { try await $0.request("POST", path, timeout: .seconds(60)) }
    }
}

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Make an empty data directory the first node of a mesh from a backup.",
        discussion: """
            The command lists what it cannot bring back, and what may be repeated. Then start that node, join the \
            others with its new token, and run 'meshnode resume'. The original mesh and the restored one never talk \
            to each other, whatever tokens their nodes get.
            """)

    @Argument(help: "A file from 'meshnode backup', or - for standard input.", completion: .file()) var file: String
    @Option(
        name: [.long, .customLong("data-dir")],
        help: ArgumentHelp("The data directory to fill (or MESHNODE_DATA).", valueName: "DIR"))
    var data: String?
    @Flag(inversion: .prefixedNo, help: "Fire no timer, execute no run and start no handler until 'meshnode resume'.")
    var paused = true
    @Flag(help: "Restore, although stored secrets or the variables of projects are lost.") var acceptLoss = false
    @OptionGroup var kept: KeptKeysOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let path = dataDirectoryPath(named: self.data)
        let (report, input) = try await DataDirectory(creating: path).restore(
            from: self.file, keys: self.kept.keys, paused: self.paused, acceptsLoss: self.acceptLoss)
        var view = ReportView(report, of: input)
        view.data = path
        view.paused = self.paused
        try self.output.show(view) {
            printLine("restored the backup of \(report.origin.time); 'meshnode start --data \(path)' starts the mesh")
            if self.paused { printLine("the mesh is paused until 'meshnode resume'") }
            printLine("\nWhat a restore cannot bring back, or may repeat:")
            for caveat in report.caveats { printCaveat(caveat) }
        }
    }
}

struct ResumeCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Let a restored mesh begin to work.",
        discussion: "Overdue timers fire at once, and open runs continue.")

    @Flag(help: "Also if definitions need secrets that are unreadable. The runs that need one fail.") var force = false
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        let path = "/v1/resume" + query(["force": self.force ? "true" : nil])
        try await self.printResponse([String: Bool].self, path, method: "POST", timeout: .seconds(60)) {
            printLine($0["resumed"] == true ? "resumed the mesh" : "the mesh is not paused")
        }
    }
}

struct KeptKeysOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Decrypt the backup's secrets with this join token, or this directory's mesh.token and sealing.keys.",
            valueName: "PATH"), completion: .file())
    var keys: String?
}

private func printCaveat(_ caveat: BackupReport.Caveat) {
    let namesShownMax = 20
    printLine("- " + caveat.text)
    for name in caveat.names.prefix(namesShownMax) { printLine("    " + printable(name)) }
    if caveat.names.count > namesShownMax { printLine("    ... 'backup --verify -o json' lists more") }
}

private struct ReportView: Encodable {
    var mesh: String
    var takenAt: String
    var openRuns: Int
    /// After decompression.
    var stateBytes: Int
    var caveats: [BackupReport.Caveat]
    /// The data directory of a restore.
    var data: String?
    var paused: Bool?

    private enum CodingKeys: String, CodingKey {
        case mesh, caveats, data, paused
        case takenAt = "taken_at"
        case openRuns = "open_runs"
        case stateBytes = "state_bytes"
    }

    init(_ report: BackupReport, of input: BackupInput) {
        self.stateBytes = input.stateBytes
        self.mesh = report.origin.mesh
        self.takenAt = report.origin.time
        self.openRuns = report.openRuns.count
        self.caveats = report.caveats
    }
}
