internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshDaemon

struct DoctorCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Diagnose a node, its machine and its network paths to other members.",
        discussion: """
            The daemon checks the network paths to all members: UDP and TCP in both directions, packet sizes, clocks \
            and versions. If no daemon is running, the command checks the data directory, the disk, limits, ports and \
            seeds. Exits with 1 if there is a problem, and with 0 if there are only warnings.
            """)

    private static let waitLimit = Duration.seconds(60)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(help: ArgumentHelp("Ports to check if no daemon is running.", valueName: "HOST:PORT")) var bind: String?
    @Option(help: ArgumentHelp("Likewise.", valueName: "HOST:PORT|none")) var http: String?
    @Option(help: ArgumentHelp("Seeds to check if no daemon is running.", valueName: "HOST:PORT[,...]")) var join:
        [String] = []
    @Option(help: ArgumentHelp("The YAML configuration file of 'start'.", valueName: "FILE")) var config: String?
    @Flag(help: "Also read the database's table files and verify their checksums. The daemon may be running.")
    var checksums = false
    @Option(
        help: ArgumentHelp(
            "Also write a file for a bug report: versions, settings, status, metrics and the daemon's own log, "
                + "without secrets or prompts.", valueName: "FILE"), completion: .file())
    var bundle: String?

    func validate() throws {
        guard self.bundle != "", self.bundle != "-" else { throw ValidationError("--bundle takes the name of a file") }
        let node = self.client.node ?? ProcessInfo.processInfo.environment["MESHNODE_NODE"] ?? ""
        guard self.checksums, !node.isEmpty, self.namedDirectory == nil else { return }
        throw ValidationError(
            "--checksums reads local files; run it on the node's machine, and give --data")
    }

    func run() async throws {
        var (view, bytes) = try await self.examined()
        if self.checksums {
            view.findings.append(ChecksumCheck.finding(in: try self.configuration().data))
            bytes = nil
        }
        try self.output.show(bytes ?? JSON.encode(view)) {
            printLine(DoctorText.text(view, color: Terminal.hasColor))
        }
        if let path = self.bundle { try await self.writeBundle(to: path, after: view) }
        if view.count(.problem) > 0 { throw ExitCode(ExitStatus.failed.rawValue) }
    }

    private func writeBundle(to path: String, after view: DoctorView) async throws {
        let bundle =
            view.running
            ? try await self.withNode { try await SupportBundle(from: $0, timeout: Self.waitLimit) }
            : try SupportBundle(withoutDaemon: BundleReport(self.configuration(), doctor: view))
        try bundle.write(to: path)
        for part in bundle.missing { warn(printable("the bundle lacks \(part)")) }
        if self.output.isText { printLine(printable("wrote \(path); read it before you send it")) }
    }

    private func examined() async throws -> (DoctorView, [UInt8]?) {
        do {
            return try await self.withNode { node in
                let (view, bytes) = try await node.decoded(DoctorView.self, "/v1/doctor", timeout: Self.waitLimit)
                return (view, bytes)
            }
        } catch let failure as CommandFailure where failure.status == .unreachable && self.client.node == nil {
            return (await Doctor.examine(try self.configuration()), nil)
        }
    }

    /// As `start` would see it.
    private func configuration() throws -> NodeConfiguration {
        var flags: [String: [String]] = [:]
        flags["data"] = self.namedDirectory.map { [$0] }
        flags["bind"] = self.bind.map { [$0] }
        flags["http"] = self.http.map { [$0] }
        if !self.join.isEmpty { flags["join"] = self.join }
        return try NodeOptions.resolve(flags: flags, file: self.config)
    }
}
