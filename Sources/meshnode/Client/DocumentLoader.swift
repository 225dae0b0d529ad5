internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshCore
internal import MeshSupport

/// Sends files to a RAG pipeline and removes documents from it. Progress goes to standard error.
struct DocumentLoader {
    struct Report: Encodable {
        var documents: [RAGPipeline.Ingested] = []
        /// Files of a type that is not supported.
        var skipped: [String] = []
        var failed: [String] = []
        var removed: [String] = []
    }

    /// Includes the cold start of an embedding model.
    static let timeout = Duration.seconds(1_800)

    private let node: NodeAPI
    private let route: String
    private(set) var paths: DocumentPaths
    private(set) var report = Report()

    init(pipeline: String, node: NodeAPI) async throws {
        (self.node, self.route) = (node, Self.route(of: pipeline))
        self.paths = DocumentPaths(try await node.documents(of: pipeline))
    }

    static func route(of pipeline: String) -> String { "/v1/rag/pipelines/\(percentEncoded(pipeline))/documents" }

    /// The files at these paths, each once. A directory that cannot be read stands for itself.
    static func files(at paths: [String]) throws -> [String] {
        let manager = FileManager.default
        func files(at path: String) -> [String] {
            guard let names = try? manager.contentsOfDirectory(atPath: path) else { return [path] }
            // Word keeps a lock file beside each open document.
            return names.filter { !$0.hasPrefix(".") && !$0.hasPrefix("~$") }.sorted().flatMap { name -> [String] in
                let child = path + (path.hasSuffix("/") ? "" : "/") + name
                guard let type = (try? manager.attributesOfItem(atPath: child))?[.type] as? FileAttributeType else {
                    return [child]
                }
                return type == .typeRegular ? [child] : type == .typeDirectory ? files(at: child) : []
            }
        }
        if let path = paths.first(where: { !manager.fileExists(atPath: $0) }) {
            throw CommandFailure("there is no file \(printable(path))", hint: "check the path", status: .usage)
        }
        var seen: Set<String> = []
        return paths.flatMap(files).filter { seen.insert(DocumentPaths.identity(of: $0)).inserted }
    }

    /// Goes on after a file that cannot be read. A file in `named` is never merely skipped.
    mutating func ingest(_ files: [String], named: [String]) async throws {
        for (index, path) in files.enumerated() {
            var outcome: String
            do { outcome = try await self.ingest(path) } catch let failure as CommandFailure
                where failure.status == .usage || failure.code == .invalidArgument || failure.code == .tooLarge
            {
                let isUnreadable = failure.code == nil
                if isUnreadable || DocumentFormat(name: path) != nil || named.contains(path) {
                    self.report.failed.append(path)
                    outcome = "failed: \(failure.message)" + (failure.hint.isEmpty ? "" : "; \(failure.hint)")
                } else {
                    self.report.skipped.append(path)
                    outcome = "skipped: \(failure.message)"
                }
            }
            warn(raw: printable("[\(index + 1)/\(files.count)] \(path): \(outcome)"))
        }
    }

    mutating func remove(_ source: String) async throws {
        _ = try await self.node.request("DELETE", self.route + query(["source": source]), timeout: .seconds(60))
        self.paths.remove(source)
        self.report.removed.append(source)
    }

    func checkFailures() throws {
        guard let first = self.report.failed.first else { return }
        let others = self.report.failed.count - 1
        throw CommandFailure(
            printable(first) + (others > 0 ? " and \(counted(others, "other file"))" : "") + " could not be ingested",
            hint: "the lines above say why")
    }

    private mutating func ingest(_ path: String) async throws -> String {
        let bytes = try Self.content(of: path)
        let (target, identity) = (self.paths.target(of: path), DocumentPaths.identity(of: path))
        // A slow model embeds about two passages a second.
        let result = try await self.node.decoded(
            RAGPipeline.Ingested.self, self.route + query(["source": target.source, "path": identity]), method: "PUT",
            body: bytes, timeout: Self.timeout + .seconds(bytes.count >> 10)
        ).value
        self.paths.add(RAGDocument(source: result.source, path: identity, chunks: result.chunks))
        self.report.documents.append(result)
        for source in target.duplicates { try await self.remove(source) }
        return (result.changed ? "\(result.chunks) chunks" : "unchanged") + (target.note.map { "; " + $0 } ?? "")
    }

    /// Refuses what the node would refuse, so that a directory of videos is not uploaded.
    private static func content(of path: String) throws -> [UInt8] {
        func refusal(_ code: MeshError.Code, _ message: String, hint: String) -> CommandFailure {
            var failure = CommandFailure(message, hint: hint)
            failure.code = code
            return failure
        }
        let size = (try? FileManager.default.attributesOfItem(atPath: path))?[.size] as? UInt
        guard size ?? 0 <= DocumentFormat.bytesMax else {
            throw refusal(.tooLarge, "it has more than \(DocumentFormat.bytesMax >> 20) MiB", hint: "split it")
        }
        let bytes = try readInput(path, limit: DocumentFormat.bytesMax, mend: "split it")
        guard DocumentFormat(name: path, bytes: bytes) != nil else {
            throw refusal(.invalidArgument, "it is not text", hint: "the supported types are \(DocumentFormat.names)")
        }
        return bytes
    }
}

extension NodeAPI {
    func documents(of pipeline: String) async throws -> [RAGDocument] {
        var (documents, after): ([RAGDocument], String?) = ([], nil)
        repeat {
            let path = DocumentLoader.route(of: pipeline) + query(["limit": "10000", "after": after])
            let page = try await self.decoded(RAGDocument.Page.self, path, timeout: .seconds(600)).value
            documents += page.documents
            after = page.next
        } while after != nil
        return documents
    }

    func pipelines() async throws -> [String] {
        try await self.decoded([String: [[String: String]]].self, "/v1/rag/pipelines").value["pipelines"]?
            .compactMap { $0["name"] } ?? []
    }
}
