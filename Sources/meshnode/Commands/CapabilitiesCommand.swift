internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshDaemon
internal import MeshSupport

struct CapabilitiesCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "capabilities", abstract: "Show the hardware and configured capabilities of the members.",
        discussion: "With --probe, no node is contacted. The output is what a node on this machine would advertise.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Show only this member, with every key.") var member: String?
    @Flag(help: "Inspect this machine; no daemon is needed.") var probe = false
    @Option(help: ArgumentHelp("With --probe: the same as for 'start'.", valueName: "auto|none|PATH")) var nvml: String?
    @Option(help: ArgumentHelp("With --probe: the same as for 'start'.", valueName: "auto|none|PATH"))
    var gpuLister: String?

    private struct Nodes: Decodable { var nodes: [CapabilitiesView] }

    func validate() throws {
        guard !(self.probe && self.member != nil) else {
            throw ValidationError("--probe inspects only this machine: omit the member")
        }
        guard self.probe || self.nvml == nil else { throw ValidationError("--nvml requires --probe") }
        guard self.probe || self.gpuLister == nil else { throw ValidationError("--gpu-lister requires --probe") }
    }

    func run() async throws {
        if self.probe { return try self.showThisMachine() }
        let query = self.member.map { "?node=\(percentEncoded($0))" } ?? ""
        try await self.printResponse(Nodes.self, "/v1/capabilities\(query)") { self.print($0.nodes) }
    }

    private func print(_ nodes: [CapabilitiesView]) {
        guard self.member != nil, let only = nodes.first else {
            return printLine(CapabilitiesText.members(nodes, width: Terminal.width, color: Terminal.hasColor))
        }
        printLine(printable("\(only.name) (\(only.id.prefix(8))) is \(only.state)") + "\n")
        printLine(CapabilitiesText.all(only.capabilities, width: Terminal.width))
    }

    private func showThisMachine() throws {
        let environment = ProcessInfo.processInfo.environment
        let setting = try NVMLSetting(parsing: self.nvml ?? environment["MESHNODE_NVML"] ?? "auto")
        let lister = try (self.gpuLister ?? environment["MESHNODE_GPU_LISTER"]).map { try ListerSetting(parsing: $0) }
        let probed = MachineReading(
            dataDirectory: dataDirectoryPath(named: self.namedDirectory), nvml: setting, lister: lister)
        try self.output.show(probed) {
            printLine(CapabilitiesText.all(probed.capabilities, width: Terminal.width))
            for (what, reason) in probed.failures.sorted(by: { $0.key < $1.key }) {
                warn("\(what) is not advertised: \(printable(reason))")
            }
        }
    }
}
