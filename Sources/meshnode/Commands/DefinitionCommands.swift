internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshDaemon
internal import MeshDocuments
internal import MeshSupport

struct DefinitionList: Codable { var definitions: [DefinitionView] }

struct ApplyCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Create or update definitions from YAML or JSON, atomically.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(
        name: [.short, .customLong("file")],
        help: ArgumentHelp(
            "A file, a directory (its *.yaml, *.yml and *.json, recursively), or - for standard input. Repeatable.",
            valueName: "PATH"), completion: .file())
    var files: [String]
    @Flag(help: "Validate on the node and print what would change, but change nothing.") var dryRun = false

    func run() async throws {
        let files = try SkillDirectories(of: DefinitionFiles(reading: self.files))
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
}

extension DefinitionFiles {
    /// Reads what `-f` names: files, directories, and standard input for `-`.
    init(reading paths: [String]) throws {
        var files: [DefinitionFiles.File] = []
        for path in paths {
            guard path != "-", DefinitionDirectory.exists(at: path) else {
                let bytes = try readInput(path, limit: DocumentParser.bytesMax)
                files.append(try DefinitionFiles.File(name: path == "-" ? "standard input" : path, bytes: bytes))
                continue
            }
            let found = try DefinitionDirectory.read(path)
            for warning in found.skipped { warn(printable(warning)) }
            guard !found.files.isEmpty else {
                throw CommandFailure(
                    "there are no definitions in \(path)", hint: "definition files must end in .yaml, .yml or .json",
                    status: .usage)
            }
            files += found.files
        }
        // A file may be named twice, for example alone and with its directory.
        var seen: Set<String> = []
        self.init(
            files.filter { seen.insert(URL(filePath: $0.name).resolvingSymlinksInPath().path).inserted })
    }
}

extension NodeAPI {
    /// Applies all files or none. They are read here first, so that finding a mistake needs no node.
    func apply(
        _ read: SkillDirectories, isDryRun: Bool = false, isWatched: Bool = false
    ) async throws -> (definitions: [DefinitionView], answer: [UInt8]) {
        _ = try read.files.read()
        for set in read.sets {
            for warning in set.warnings { warn(printable(warning)) }
            guard !isDryRun else { continue }
            _ = try await self.request(
                "PUT", "/v1/artifacts/" + SkillSet.key(of: set.version), body: set.archive, timeout: .seconds(300))
        }
        let files = read.files.withDirectories()
        let origin = files.files.first?.directory.map { [(DefinitionFiles.directoryHeader, percentEncoded($0))] }
        // A single file is sent as it is.
        let isSingle = files.files.count == 1
        let (view, answer) = try await self.decoded(
            DefinitionList.self, "/v1/definitions" + (isDryRun ? "?dry_run=true" : isWatched ? "?watched=true" : ""),
            method: "POST",
            headers: isSingle ? origin ?? [] : [("Content-Type", DefinitionFiles.contentType)],
            body: isSingle ? Array(files.files[0].text.utf8) : JSON.encode(files))
        return (view.definitions, answer)
    }
}
