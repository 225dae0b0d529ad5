internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshKnowledge
internal import MeshSupport

/// Sends files to a RAG pipeline and removes documents from it. Progress goes to standard error.
struct DocumentLoader {
    struct Report: Encodable {
        var documents: [RAGPipeline.Ingested] = []
        /// Files of a type that is not supported, links and backups.
        var skipped: [String] = []
        var failed: [String] = []
        var removed: [String] = []
    }

    struct File {
        var path: String
        /// Why it is not read, if a directory has it and it was not named.
        var exclusion: String?
    }

    private static let backupEndings = ["~", "#", ".bak", ".orig"]

    /// Includes the cold start of an embedding model.
    static let timeout = Duration.seconds(1_800)

    private let node: NodeAPI
    private let route: String
    private let assumesMoves: Bool
    private(set) var paths: DocumentPaths
    private(set) var report = Report()
    /// Further parameters of each document.
    var metadata: String?
    var encoding: String?

    init(pipeline: String, node: NodeAPI, assumesMoves: Bool = false) async throws {
        self.node = node
        self.route = Self.route(of: pipeline)
        self.assumesMoves = assumesMoves
        self.paths = DocumentPaths(try await node.documents(of: pipeline))
    }

    static func route(of pipeline: String) -> String { "/v1/rag/pipelines/\(percentEncoded(pipeline))/documents" }

    /// The files at these paths, each once. A directory that cannot be read stands for itself.
    static func files(at paths: [String]) throws -> [File] {
        let manager = FileManager.default
        func files(at path: String) -> [File] {
            guard let names = try? manager.contentsOfDirectory(atPath: path) else { return [File(path: path)] }
            // Word keeps a lock file beside each open document.
            return names.filter { !$0.hasPrefix(".") && !$0.hasPrefix("~$") }.sorted().flatMap { name -> [File] in
                let child = path + (path.hasSuffix("/") ? "" : "/") + name
                switch (try? manager.attributesOfItem(atPath: child))?[.type] as? FileAttributeType {
                case .typeDirectory?: return files(at: child)
                case .typeRegular?, nil:
                    if name.lowercased().hasSuffix(".svg") { return [File(path: child, exclusion: "it is an image")] }
                    let isBackup = self.backupEndings.contains(where: name.hasSuffix)
                    return [File(path: child, exclusion: isBackup ? "it is a backup" : nil)]
                case .typeSymbolicLink?:
                    return [
                        File(
                            path: child, exclusion: "it is a symbolic link; name it to 'meshnode rag ingest' to read it"
                        )
                    ]
                default: return [File(path: child, exclusion: "it is not a regular file")]
                }
            }
        }
        if let path = paths.first(where: { !manager.fileExists(atPath: $0) }) {
            throw CommandFailure("there is no file \(printable(path))", hint: "check the path", status: .usage)
        }
        var seen: Set<String> = []
        return paths.flatMap(files).filter {
            $0.exclusion == nil ? seen.insert(DocumentPaths.identity(of: $0.path)).inserted : !paths.contains($0.path)
        }
    }

    /// Goes on after a file that cannot be read. A file in `named` is never merely skipped.
    mutating func ingest(_ files: [File], named: [String]) async throws {
        for (index, file) in files.enumerated() {
            let outcome = try await self.outcome(
                of: file, isNamed: named.contains(file.path), isAlone: named == [file.path])
            warn(raw: printable("[\(index + 1)/\(files.count)] \(file.path): \(outcome)"))
        }
    }

    private mutating func outcome(of file: File, isNamed: Bool, isAlone: Bool) async throws -> String {
        let path = file.path
        if let reason = file.exclusion {
            self.report.skipped.append(path)
            return "skipped: \(reason)"
        }
        do { return try await self.ingest(path, isAlone: isAlone) } catch let failure as CommandFailure
            where failure.status == .usage || failure.code == .invalidArgument || failure.code == .tooLarge
        {
            let kept = self.paths.hasDocument(of: path) ? "; the pipeline keeps its earlier version" : ""
            if failure.message.hasPrefix(Extractor.missing), ![.pdf, .word].contains(DocumentFormat(name: path)) {
                self.report.skipped.append(path)
                return "skipped: \(failure.message); \(failure.hint)" + kept
            }
            let hint = TextEncoding.hint(failure.hint, orUse: "--encoding")
            let isUnreadable = failure.code == nil || hint != failure.hint
            guard isUnreadable || DocumentFormat(name: path) != nil || isNamed else {
                self.report.skipped.append(path)
                return "skipped: \(failure.message)" + kept
            }
            self.report.failed.append(path)
            return "failed: \(failure.message)" + (hint.isEmpty ? "" : "; \(hint)") + kept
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

    private mutating func ingest(_ path: String, isAlone: Bool) async throws -> String {
        let bytes = try Self.content(of: path)
        let target = self.paths.target(of: path, assumesMoves: self.assumesMoves)
        let identity = DocumentPaths.identity(of: path)
        // A document that lost its metadata would no longer be found by the filters that are meant for it.
        let metadata = self.metadata ?? self.paths.metadata(of: target.source).map { JSONValue.object($0).json }
        // A slow model embeds about two passages a second.
        let result = try await self.node.decoded(
            RAGPipeline.Ingested.self,
            self.route
                + query([
                    "source": target.source, "path": identity, "metadata": metadata,
                    "encoding": isAlone || EncodingOption.isMeant(oneOfSeveral: bytes) ? self.encoding : nil,
                ]), method: "PUT",
            body: bytes, timeout: Self.timeout + .seconds(bytes.count >> 10)
        ).value
        self.paths.add(RAGDocument(source: result.source, path: identity, chunks: result.chunks))
        self.report.documents.append(result)
        for source in target.duplicates { try await self.remove(source) }
        let outcome =
            if result.chunks == 0 { result.changed ? "empty; its passages were removed" : "empty" } else {
                result.changed ? counted(result.chunks, "chunk") : "unchanged"
            }
        return outcome + (target.note.map { "; " + $0 } ?? "")
            + (result.warnings ?? []).map { "; warning: " + $0 }.joined()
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
        let bytes = try readInput(path, limit: DocumentFormat.bytesMax, fix: "split it")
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

    /// For a command that names none.
    func onlyPipeline(example: String) async throws -> String {
        let names = try await self.pipelines()
        guard let name = names.first else {
            throw CommandFailure(
                "the mesh has no RAG pipeline", hint: "apply a definition of kind: RAGPipeline", status: .usage)
        }
        guard names.count == 1 else {
            throw CommandFailure(
                printable("the mesh has \(names.count) RAG pipelines: \(names.prefix(10).joined(separator: ", "))"),
                hint: "name one first, as in: \(example)", status: .usage)
        }
        return name
    }

    func pipelines() async throws -> [String] {
        try await self.decoded([String: [[String: String]]].self, "/v1/rag/pipelines").value["pipelines"]?
            .compactMap { $0["name"] } ?? []
    }
}
