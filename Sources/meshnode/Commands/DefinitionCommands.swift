internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDaemon
internal import MeshDocuments
internal import MeshServing

private struct Definitions: Codable { var definitions: [DefinitionView] }

struct ApplyCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Create or update definitions from YAML or JSON, atomically.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Option(
        name: [.short, .customLong("file")],
        help: ArgumentHelp(
            "A file, a directory (its *.yaml, *.yml and *.json, recursively), or - for standard input. Repeatable.",
            valueName: "PATH"), completion: .file())
    var files: [String]
    @Flag(help: "Validate on the node and print what would change, but change nothing.") var dryRun = false

    func run() async throws {
        let files = try self.readFiles()
        try await self.withNode { node in
            let (definitions, answer) = try await node.apply(files, isDryRun: self.dryRun)
            for definition in definitions {
                for warning in definition.warnings ?? [] { warn(printable("\(definition.name): \(warning)")) }
            }
            try self.output.show(answer) {
                for definition in definitions {
                    printLine(printable("\(definition.name) \(definition.change)") + (self.dryRun ? " (dry run)" : ""))
                }
            }
        }
    }

    private func readFiles() throws -> DefinitionFiles {
        var files: [DefinitionFiles.File] = []
        for path in self.files {
            guard path != "-", DefinitionDirectory.exists(at: path) else {
                let bytes = try readInput(path, limit: DocumentParser.bytesMax)
                files.append(try DefinitionFiles.File(name: path == "-" ? "standard input" : path, bytes: bytes))
                continue
            }
            let found = try DefinitionDirectory.read(path).files
            guard !found.isEmpty else {
                throw CommandFailure(
                    "there are no definitions in \(path)", hint: "definition files must end in .yaml, .yml or .json",
                    status: .usage)
            }
            files += found
        }
        // A file may be named twice, for example alone and with its directory.
        var seen: Set<String> = []
        return DefinitionFiles(
            files.filter { seen.insert(URL(filePath: $0.name).resolvingSymlinksInPath().path).inserted })
    }
}

extension NodeClient {
    /// Applies all files or none. They are read here first, so that finding a mistake needs no node.
    func apply(
        _ files: DefinitionFiles, isDryRun: Bool = false
    ) async throws -> (definitions: [DefinitionView], answer: [UInt8]) {
        _ = try files.read()
        // A single file is sent as it is, which nodes of earlier versions accept too.
        let isSingle = files.files.count == 1
        let (view, answer) = try await self.decoded(
            Definitions.self, "/v1/definitions" + (isDryRun ? "?dry_run=true" : ""), method: "POST",
            headers: isSingle ? [] : [("Content-Type", DefinitionFiles.contentType)],
            body: isSingle ? Array(files.files[0].text.utf8) : JSON.encode(files))
        return (view.definitions, answer)
    }
}

/// Each kind has its own set of names.
struct KindOption: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Actor, Agent, Model or Worker. By default, the first of these that has the name.", valueName: "KIND"))
    var kind: String?

    /// The definition with this name, and its URL.
    func find(_ name: String, at node: NodeClient) async throws -> (view: DefinitionView, bytes: [UInt8], path: String)
    {
        func find(kind: String?) async throws -> (view: DefinitionView, bytes: [UInt8], path: String) {
            let path = "/v1/definitions/\(percentEncoded(name))" + query(["kind": kind])
            let (view, bytes) = try await node.decoded(DefinitionView.self, path)
            return (view, bytes, path)
        }
        do { return try await find(kind: self.kind) } catch let failure as CommandFailure
            where failure.code == .notFound
        {
            for kind in self.kind == nil ? [AgentDefinitions.kind] + ServingDefinitions.kinds : [] {
                if let found = try? await find(kind: kind) { return found }
            }
            throw failure
        }
    }
}

struct GetCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "List the definitions, or print one as it was applied.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @OptionGroup var kind: KindOption
    @Argument(help: "The name of a definition.", completion: .definitions) var name: String?

    func run() async throws {
        try await self.withNode { node in
            if let name = self.name {
                let (view, bytes, _) = try await self.kind.find(name, at: node)
                return try self.output.show(bytes) {
                    printRaw(Array((view.source.hasSuffix("\n") ? view.source : view.source + "\n").utf8))
                }
            }
            let (view, bytes) = try await node.decoded(
                Definitions.self, "/v1/definitions" + query(["kind": self.kind.kind]))
            try self.output.show(bytes) { self.print(view.definitions) }
            guard self.kind.kind == nil, self.output.isText,
                let agents = try? await node.decoded(Definitions.self, "/v1/definitions?kind=Agent").value.definitions,
                !agents.isEmpty
            else { return }
            warn(
                raw:
                    "Not shown: \(counted(agents.count, "agent")); see 'meshnode agents' or 'meshnode get --kind Agent'"
            )
        }
    }

    private func print(_ definitions: [DefinitionView]) {
        var table = Table([
            .flexible("NAME", min: 12), .flexible("PATH", min: 20), .right("VERSION"),
            .flexible("APPLIED ON", min: 8),
        ])
        for definition in definitions {
            table.add([definition.name, definition.path, String(definition.version), definition.origin])
        }
        printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
    }
}

struct DeleteCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a definition.",
        discussion:
            "The messages of its actors wait until it is applied again. An agent's open runs finish, and its sessions stay."
    )

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @OptionGroup var kind: KindOption
    @Argument(help: "The name of the definition.", completion: .definitions) var name: String

    private struct Deleted: Encodable {
        var change = "deleted"
        var name: String
        // The name in the JSON.
        // swift-format-ignore: AlwaysUseLowerCamelCase
        var messages_waiting: Int
    }

    /// Messages for its actors, on the members that answer.
    private func waiting(for view: DefinitionView, _ node: NodeClient) async throws -> (path: String, count: Int) {
        guard view.kind == ActorDefinition.actorKind, let pattern = try? PathPattern(view.path) else {
            return (view.path, 0)
        }
        let actors = try await node.decoded(
            ActorsView.self, "/v1/actors?prefix=\(percentEncoded(pattern.prefix))"
        ).value.actors
        return (view.path, actors.filter { $0.definition == self.name }.reduce(0) { $0 + $1.depth })
    }

    func run() async throws {
        try await self.withNode { node in
            // Afterwards nobody could say whose they were.
            let (view, _, path) = try await self.kind.find(self.name, at: node)
            let waiting = try await self.waiting(for: view, node)
            _ = try await node.request("DELETE", path)
            try self.output.show(Deleted(name: self.name, messages_waiting: waiting.count)) {
                printLine(printable("\(self.name) deleted"))
                guard waiting.count > 0 else { return }
                let count = waiting.count == 1 ? "1 message waits" : "\(waiting.count) messages wait"
                printLine(printable("\(count) until a definition for \(waiting.path) is applied again"))
            }
        }
    }
}
