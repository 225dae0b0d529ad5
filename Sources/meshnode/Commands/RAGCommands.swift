internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshKnowledge
internal import MeshRuns

struct RAGCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rag", abstract: "Add documents to a RAG pipeline, and search them.",
        subcommands: [
            RAGIngestCommand.self, RAGSyncCommand.self, RAGListCommand.self, RAGQueryCommand.self,
            RAGRemoveCommand.self,
        ])
}

/// How `ingest` and `sync` store files.
struct IngestOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Give the documents this metadata; may be repeated.", valueName: "NAME=VALUE"))
    var metadata: [String] = []
    @OptionGroup var text: EncodingOption

    func validate() throws {
        guard try metadataValues(self.metadata, of: "--metadata").values.allSatisfy({ $0.count == 1 }) else {
            throw ValidationError("--metadata gives one name two values; a document has one for each name")
        }
    }

    func apply(to loader: inout DocumentLoader) throws {
        let values = try metadataValues(self.metadata, of: "--metadata").mapValues { $0[0] }
        loader.metadata = values.isEmpty ? nil : JSONValue.object(values).json
        loader.encoding = self.text.name
    }
}

/// The values of each name. All are texts, as those of a filter's templates are.
private func metadataValues(_ pairs: [String], of option: String) throws -> [String: [JSONValue]] {
    try pairs.reduce(into: [:]) { values, pair in
        let parts = pair.split(separator: "=", maxSplits: 1).map(String.init)
        guard parts.count == 2 else {
            throw ValidationError("\(option) takes NAME=VALUE, for example: \(option) customer=acme")
        }
        values[parts[0], default: []].append(.string(parts[1]))
    }
}

struct RAGIngestCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "ingest", abstract: "Add files to a pipeline, or replace them.",
        discussion: """
            It reads \(DocumentFormat.names), up to \(DocumentFormat.bytesMax >> 20) MiB each. Directories are read \
            recursively, without hidden files. Progress goes to standard error. Symbolic links, backups and files of \
            other types are skipped. The command exits with 1 if it cannot read a file of a supported type, or one that \
            you named.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the pipeline.") var pipeline: String
    @Argument(help: "Files and directories.", completion: .file()) var paths: [String]
    @OptionGroup var options: IngestOptions

    func run() async throws {
        let files = try DocumentLoader.files(at: self.paths)
        try await self.withNode { node in
            // A job that ingests from a new checkout each time must not add a copy each time.
            var loader = try await DocumentLoader(pipeline: self.pipeline, node: node, assumesMoves: true)
            try self.options.apply(to: &loader)
            try await loader.ingest(files, named: self.paths)
            try self.output.show(loader.report) {
                let count = loader.report.documents.count
                let chunks = loader.report.documents.reduce(0) { $0 + $1.chunks }
                printLine("Ingested \(count) of \(files.count) files, with \(counted(chunks, "chunk")).")
            }
            try loader.checkFailures()
        }
    }
}

struct RAGSyncCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync", abstract: "Ingest a directory, and remove the documents of its deleted files.",
        usage: "meshnode rag sync [<options>] [<pipeline>] <directory>",
        discussion: "Only files that have changed are embedded again. Documents from elsewhere stay.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The pipeline, unless there is only one, and the directory.", completion: .directory)
    var arguments: [String]
    @OptionGroup var options: IngestOptions

    func run() async throws {
        let example = "meshnode rag sync docs ./handbook"
        guard self.arguments.count <= 2, let directory = self.arguments.last else {
            throw CommandFailure("give a pipeline and one directory", hint: "for example: \(example)", status: .usage)
        }
        var isDirectory = false
        guard FileManager.default.fileExists(atPath: directory, isDirectory: &isDirectory) else {
            throw CommandFailure(
                "there is no directory \(printable(directory))", hint: "check the path, as in: \(example)",
                status: .usage)
        }
        guard isDirectory else {
            throw CommandFailure(
                "\(printable(directory)) is not a directory", hint: "add a file with 'meshnode rag ingest'",
                status: .usage)
        }
        let files = try DocumentLoader.files(at: [directory])
        try await self.withNode { node in
            let pipeline = self.arguments.count == 2 ? self.arguments[0] : try await node.onlyPipeline(example: example)
            var loader = try await DocumentLoader(pipeline: pipeline, node: node)
            try self.options.apply(to: &loader)
            try await loader.ingest(files, named: [])
            for document in loader.paths.documents(below: directory)
            where DocumentPaths.isGone(DocumentPaths.path(of: document)) {
                try await loader.remove(document.source)
                warn(raw: printable("\(document.source): removed"))
            }
            let report = loader.report
            try self.output.show(report) {
                let changed = report.documents.count(where: \.changed)
                printLine(
                    "\(changed) ingested, \(report.documents.count - changed) unchanged, \(report.removed.count) removed, "
                        + "\(report.skipped.count) skipped, \(report.failed.count) failed.")
            }
            try loader.checkFailures()
        }
    }
}

struct RAGListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List the documents of pipelines.")

    private struct Row: Encodable {
        var pipeline: String
        var source: String
        @Nullable var path: String?
        @Nullable var chunks: Int?
    }

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of a pipeline; default all.") var pipeline: String?

    func run() async throws {
        var rows: [Row] = []
        try await self.withNode { node in
            let pipelines = if let pipeline = self.pipeline { [pipeline] } else { try await node.pipelines() }
            for name in pipelines {
                rows += try await node.documents(of: name).map {
                    Row(pipeline: name, source: $0.source, path: $0.path, chunks: $0.chunks)
                }
            }
        }
        try self.output.show(["documents": rows]) {
            guard !rows.isEmpty else { return printLine("No documents.") }
            var table = Table([.left("PIPELINE"), .left("SOURCE"), .right("CHUNKS")])
            for row in rows { table.add([row.pipeline, row.source, Human.count(row.chunks)]) }
            printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
        }
    }
}

struct RAGQueryCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "query", abstract: "Print the passages that best match a question, with their sources.",
        usage: "meshnode rag query [<options>] [<pipeline>] <question>")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The pipeline, unless there is only one, and the question.") var arguments: [String]
    @Option(help: ArgumentHelp("How many passages, instead of the pipeline's top_k.", valueName: "N")) var limit: Int?
    @Option(
        help: ArgumentHelp(
            "Search only documents with this metadata, which is text; may be repeated.", valueName: "NAME=VALUE"))
    var filter: [String] = []

    func validate() throws { _ = try metadataValues(self.filter, of: "--filter") }

    func run() async throws {
        let example = #"meshnode rag query docs "How do I rotate keys?""#
        let usage = CommandFailure("give a pipeline and one question", hint: "for example: \(example)", status: .usage)
        guard self.arguments.count <= 2, let text = self.arguments.last else { throw usage }
        try await self.withNode { node in
            let pipeline = self.arguments.count == 2 ? self.arguments[0] : try await node.onlyPipeline(example: example)
            guard self.arguments != [pipeline] else { throw usage }
            try await self.query(text, of: pipeline, node)
        }
    }

    private func query(_ text: String, of pipeline: String, _ node: NodeAPI) async throws {
        struct Answer: Decodable { var results: [Passage] }
        let body: JSONValue = [
            "pipeline": .string(pipeline), "query": .string(text), "top_k": self.limit.map(JSONValue.integer) ?? .null,
            "filter": .object(try metadataValues(self.filter, of: "--filter").mapValues(JSONValue.array)),
        ]
        let (answer, json) = try await node.decoded(
            Answer.self, "/v1/rag/query", method: "POST", body: JSON.encode(body), timeout: DocumentLoader.timeout)
        // Only an administrator may list the documents.
        if answer.results.isEmpty, (try? await node.documents(of: pipeline))?.isEmpty == true {
            warn(printable(RAGPipeline.warning(ofEmpty: pipeline)))
        }
        try self.output.show(json) {
            if answer.results.isEmpty { printLine("No passages.") }
            for passage in answer.results {
                printLine(
                    "\(printable(passage.source)), chunk \(passage.chunk), score \((passage.score * 100).rounded() / 100)"
                )
                for line in passage.content.split(whereSeparator: \.isNewline) {
                    printLine("  " + printable(String(line)))
                }
            }
        }
    }
}

struct RAGRemoveCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove", abstract: "Remove documents from a pipeline.",
        discussion: "The command fails if there is nothing to remove.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the pipeline.") var pipeline: String
    @Argument(help: "A file, a directory, or a source as 'rag list' prints it.") var source: String?
    @Flag(help: "Remove all documents.") var all = false

    func run() async throws {
        guard self.all == (self.source == nil), self.source != "" else {
            throw CommandFailure(
                "give a pipeline, and then either a source or --all",
                hint: "for example: meshnode rag remove docs prices.csv; 'meshnode rag list' shows both", status: .usage
            )
        }
        try await self.withNode { node in
            let removed =
                if let source = self.source { try await self.remove(source, node) } else {
                    try await self.removeAll(node)
                }
            guard !removed.isEmpty else {
                throw CommandFailure(
                    "the pipeline '\(self.pipeline)' has no " + (self.source.map { "document \($0)" } ?? "documents"),
                    hint: "'meshnode rag list \(self.pipeline)' shows what it has", status: .notFound)
            }
            try self.output.show(["removed": removed]) { printLine("Removed \(counted(removed.count, "document")).") }
        }
    }

    private func remove(_ source: String, _ node: NodeAPI) async throws -> [String] {
        var loader = try await DocumentLoader(pipeline: self.pipeline, node: node)
        let named = loader.paths.documents(named: source)
        let files = Set(named.map(DocumentPaths.path)).sorted()
        guard files.count <= 1 else {
            throw CommandFailure(
                "\(source) may mean \(files.joined(separator: " or "))", hint: "give the absolute path", status: .usage)
        }
        for document in named.isEmpty ? loader.paths.documents(below: source) : named {
            try await loader.remove(document.source)
        }
        return loader.report.removed
    }

    private func removeAll(_ node: NodeAPI) async throws -> [String] {
        let documents = try await node.documents(of: self.pipeline)
        _ = try await node.request("DELETE", DocumentLoader.route(of: self.pipeline), timeout: .seconds(60))
        return documents.map(\.source)
    }
}
