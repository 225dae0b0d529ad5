internal import ArgumentParser
internal import MeshAPI
internal import MeshAgents
internal import MeshDaemon
internal import MeshDocuments
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuns

struct FlowCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "flow", abstract: "Check or draw flows.",
        subcommands: [FlowValidateCommand.self, FlowDrawCommand.self])
}

struct FlowFiles: ParsableArguments {
    @Argument(
        help: ArgumentHelp("Files or directories with definitions, or - for standard input.", valueName: "PATH"),
        completion: .file())
    var paths: [String]

    /// All definitions, and the flows among them.
    func read() throws -> (all: [ActorDefinition], flows: [FlowSpec]) {
        let files = try self.paths.flatMap { path -> [DefinitionFiles.File] in
            if path != "-", DefinitionDirectory.exists(at: path) { return try DefinitionDirectory.read(path).files }
            return [try DefinitionFiles.File(name: path, bytes: readInput(path, limit: DocumentParser.bytesMax))]
        }
        let all = try DefinitionFiles(files).read()
        let flows = all.compactMap { FlowSpec($0) }
        guard !flows.isEmpty else {
            throw CommandFailure(
                "the files define no flow", hint: "'meshnode new flow NAME' writes one to start from", status: .usage)
        }
        return (all, flows)
    }
}

struct FlowValidateCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "validate",
        abstract: "Check flows for missing agents, schemas that do not fit, and endless loops.",
        discussion: "Agents that the files do not define are looked up at the node. Exits with 1 if there is a problem."
    )

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var files: FlowFiles

    func run() async throws {
        let (definitions, flows) = try self.files.read()
        var contracts = AgentDefinitions.contracts(of: definitions)
        if flows.contains(where: { $0.callees.contains { contracts[$0] == nil } }) {
            do {
                let applied = try await self.withNode {
                    try await $0.decoded(AgentsCommand.List.self, "/v1/agents").value
                }
                for contract in applied.agents where contracts[contract.name] == nil {
                    contracts[contract.name] = contract
                }
            } catch {
                warn("no node has listed its agents, so only those in the files count")
            }
        }
        let callees = Dictionary(flows.map { ($0.contract.name, $0.callees) }) { $1 }
        let results = flows.map { ($0.contract.name, FlowChecker.problems(of: $0, among: contracts, callees: callees)) }
        try self.output.show(["problems": Dictionary(results) { $1 }]) {
            for (name, problems) in results {
                for line in problems.isEmpty ? ["valid"] : problems { printLine(printable("\(name): \(line)")) }
            }
        }
        if results.contains(where: { !$0.1.isEmpty }) { throw ExitCode(ExitStatus.failed.rawValue) }
    }
}

struct FlowDrawCommand: ParsableCommand {
    enum Format: String, CaseIterable, ExpressibleByArgument { case mermaid, dot, json, yaml }

    static let configuration = CommandConfiguration(
        commandName: "draw", abstract: "Print a flow as a Mermaid or Graphviz graph, or as JSON or YAML.")

    @OptionGroup var files: FlowFiles
    @Option(help: ArgumentHelp("Only the flow with this name.", valueName: "NAME")) var name: String?
    @Option(help: "The language of the output.") var format = Format.mermaid

    func run() throws {
        let files = try self.files.read()
        let flows = files.flows.filter { self.name == nil || $0.contract.name == self.name }
        guard !flows.isEmpty else { throw CommandFailure("the files define no flow with that name", status: .usage) }
        for (index, spec) in flows.enumerated() {
            let text =
                switch self.format {
                case .mermaid: FlowGraph(spec).mermaid
                case .dot: FlowGraph(spec).dot
                case .json: try Self.json(of: spec, among: files.all).json + "\n"
                case .yaml:
                    (index == 0 ? "" : "---\n")
                        + (try YAMLText.converting(JSON.encode(Self.json(of: spec, among: files.all))))
                }
            printRaw(Array((self.format == .json || self.format == .yaml ? text : printableText(text)).utf8))
        }
    }

    /// A flow in its normal form, or a workflow's `spec`.
    private static func json(of spec: FlowSpec, among definitions: [ActorDefinition]) throws -> JSONValue {
        if let flow = spec.flow { return flow.json }
        let definition = definitions.first { FlowSpec($0)?.contract.name == spec.contract.name }
        guard case .named(_, let compiled) = definition?.handler else { return .null }
        return try JSON.decode(JSONValue.self, from: compiled)["spec"] ?? .null
    }
}
