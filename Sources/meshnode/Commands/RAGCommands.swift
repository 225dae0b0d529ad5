internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshSupport

struct RAGCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rag", abstract: "Add documents to a RAG pipeline, and search them.",
        subcommands: [RAGIngestCommand.self, RAGQueryCommand.self, RAGRemoveCommand.self])

    /// Includes the cold start of an embedding model.
    fileprivate static let timeout = Duration.seconds(1_800)
}

struct RAGIngestCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "ingest", abstract: "Add text files to a pipeline, or replace them.",
        discussion: """
            A file's path is its source. Directories are read recursively, without hidden files and symbolic links. \
            Progress goes to standard error. A file that is not text or is too large is skipped; if you named it \
            yourself, the command exits with 1.
            """)

    private static let bodyBytesMax = 1 << 20

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The name of the pipeline.") var pipeline: String
    @Argument(help: "Files and directories.", completion: .file()) var paths: [String]

    func run() async throws {
        let files = try self.paths.flatMap(Self.files)
        var (ingested, skipped) = ([RAGPipeline.Ingested](), [String]())
        try await self.withNode { node in
            _ = try await node.request("GET", "/v1/rag/pipelines/" + percentEncoded(self.pipeline))
            for (index, path) in files.enumerated() {
                let progress = "[\(index + 1)/\(files.count)] \(printable(path)): "
                let body: [UInt8]
                do { body = try self.body(of: path) } catch let failure as CommandFailure {
                    warn(raw: progress + "skipped: " + printable(failure.message))
                    skipped.append(path)
                    continue
                }
                let result = try await node.decoded(
                    RAGPipeline.Ingested.self, "/v1/rag/ingest", method: "POST", body: body, timeout: RAGCommand.timeout
                ).value
                warn(raw: progress + (result.changed ? "\(result.chunks) chunks" : "unchanged"))
                ingested.append(result)
            }
        }
        try self.output.show(["documents": ingested]) {
            let chunks = ingested.reduce(0) { $0 + $1.chunks }
            printLine("Ingested \(ingested.count) of \(files.count) files, with \(chunks) chunks.")
        }
        if let path = skipped.first(where: self.paths.contains) {
            throw CommandFailure("\(printable(path)) was skipped")
        }
    }

    private func body(of path: String) throws -> [UInt8] {
        let bytes = try readInput(path, limit: Self.bodyBytesMax)
        guard let text = String(validating: bytes, as: UTF8.self), RAGPipeline.isText(text) else {
            throw CommandFailure("it is not text in UTF-8")
        }
        let body = JSON.encode(["pipeline": self.pipeline, "document": text, "source": path])
        guard body.count <= Self.bodyBytesMax else { throw CommandFailure("it has more than 1 MiB as JSON; split it") }
        return body
    }

    private static func files(at path: String) throws -> [String] {
        let manager = FileManager.default
        guard manager.fileExists(atPath: path) else {
            throw CommandFailure("there is no file \(printable(path))", hint: "check the path", status: .usage)
        }
        guard let names = try? manager.contentsOfDirectory(atPath: path) else { return [path] }
        return try names.filter { !$0.hasPrefix(".") }.sorted().flatMap { name -> [String] in
            let child = path + (path.hasSuffix("/") ? "" : "/") + name
            let type = try manager.attributesOfItem(atPath: child)[.type] as? FileAttributeType
            return type == .typeRegular ? [child] : type == .typeDirectory ? try self.files(at: child) : []
        }
    }
}

struct RAGQueryCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "query", abstract: "Print the passages that are nearest to a question, with their sources.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The name of the pipeline.") var pipeline: String
    @Argument(help: "The question.") var text: String
    @Option(help: ArgumentHelp("How many passages, instead of the pipeline's top_k.", valueName: "N")) var limit: Int?

    func run() async throws {
        struct Answer: Decodable { var results: [Passage] }
        let body: JSONValue = [
            "pipeline": .string(self.pipeline), "query": .string(self.text),
            "top_k": self.limit.map(JSONValue.integer) ?? .null,
        ]
        let (answer, json) = try await self.withNode {
            try await $0.decoded(
                Answer.self, "/v1/rag/query", method: "POST", body: JSON.encode(body), timeout: RAGCommand.timeout)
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

struct RAGRemoveCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove", abstract: "Remove one document from a pipeline, or all.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The name of the pipeline.") var pipeline: String
    @Argument(help: "The document's source, as 'rag query' prints it.") var source: String?
    @Flag(help: "Remove all documents.") var all = false

    func run() async throws {
        guard self.all == (self.source == nil) else {
            throw CommandFailure("give either a source or --all", status: .usage)
        }
        let path = "/v1/rag/pipelines/\(percentEncoded(self.pipeline))/documents" + query(["source": self.source])
        _ = try await self.withNode { try await $0.request("DELETE", path, timeout: .seconds(60)) }
    }
}
