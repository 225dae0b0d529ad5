internal import MeshCore
public import MeshRuns
package import MeshStore
internal import MeshWorkspaces

/// The files of a run's input, of a tool's result or of a session's exchange. A stored format, like `JournalEntry`.
///
/// They lie one after the other in one blob, so that their owner claims and releases them with one message. The
/// `blob` of each file is that blob's id, `@` and the offset.
package struct Attachments: Codable, Sendable {
    /// Nil if the files have no bytes, or belong to an ancestor of the run or to its workspace.
    var blob: Blob?
    package var files: [ChatFile]
    /// How many of the first files belong to earlier messages that the caller has supplied.
    package var earlier: Int?
    /// The rows of a batch, in place of files.
    @Boxed var rows: BatchRows? = nil

    package init(blob: Blob? = nil, files: [ChatFile], earlier: Int? = nil) {
        self.blob = blob
        self.files = files
        self.earlier = earlier
    }

    private enum CodingKeys: String, CodingKey { case blob, files, earlier, rows }

    var own: [ChatFile] { Array(self.files.dropFirst(self.earlier ?? 0)) }
}

/// A file of a run's input or of a tool's result, as the API shows it.
public struct RunFile: Codable, Sendable {
    /// The size limit for the files of a request, and of a tool's result. As base64 they fit a request's body.
    public static let bytesMax = 20 << 20
    package static let countMax = 20
    package static let limits = "\(countMax) files with \(bytesMax >> 20) MiB in all"

    public var name: String
    public var mediaType: String
    public var size: Int
    /// The key of the step that returned it; nil for the input.
    @Nullable public var step: String?

    private enum CodingKeys: String, CodingKey {
        case name, size, step
        case mediaType = "media_type"
    }

    package static func fit(_ files: [ChatFile]) -> Bool {
        files.count <= self.countMax && files.reduce(0) { $0 + $1.size } <= self.bytesMax
    }
}

extension ActorClient {
    /// A file without bytes keeps only its name. The blob expires unless an actor claims it.
    package func store(_ files: [ChatFile]) async throws -> Attachments {
        let bytes = files.reduce(into: [UInt8]()) { $0 += $1.bytes ?? [] }
        let blob = bytes.isEmpty ? nil : try await self.writeBlob(bytes)
        var offset = 0
        let stored = files.map { file in
            defer { offset += file.bytes?.count ?? 0 }
            let reference = file.bytes == nil ? nil : blob.map { "\($0.id)@\(offset)" }
            return ChatFile(name: file.name, mediaType: file.mediaType, size: file.size, blob: reference)
        }
        return Attachments(blob: blob, files: stored)
    }

    /// Nil if the file has no bytes, or no longer.
    package func bytes(of file: ChatFile) async throws -> [UInt8]? {
        do {
            if let (blob, range) = file.location { return try await self.read(range, ofBlob: blob) }
            guard let entry = file.blob.flatMap(FileEntry.init(reference:)) else { return nil }
            return try await PackReader(self).read(entry)
        } catch let error as MeshError where error.code == .notFound { return nil }
    }
}

extension ChatFile {
    var location: (blob: String, range: Range<Int>)? {
        guard let parts = self.blob?.split(separator: "@"), parts.count == 2, let offset = Int(parts[1]) else {
            return nil
        }
        return (String(parts[0]), offset..<offset + self.size)
    }
}

extension RunRequest {
    /// Stores the files of a call, which also count when a repeated request is compared.
    mutating func attach(filesOf start: RunStart, using actors: ActorClient) async throws {
        self.attachments = try await actors.store(start.earlierFiles + start.files)
        if !start.earlierFiles.isEmpty { self.attachments?.earlier = start.earlierFiles.count }
        let parts = start.files.map { file in
            let content = Fingerprint(of: file.bytes ?? [])
            return digest(file.name, file.mediaType, String(content.high), String(content.low))
        }
        self.inputDigest = String(digest(self.fingerprint, parts.joined()).prefix(16))
    }
}

extension RunStart {
    func checkFiles(for contract: AgentContract) throws(MeshError) {
        guard !self.files.isEmpty else { return }
        guard contract.kind != "Workflow" else {
            throw MeshError(
                .invalidArgument, "\(self.agent) is a Workflow, which takes no files",
                hint: "write it as a kind: Flow, or store the files as artifacts and pass their keys in the input")
        }
        guard RunFile.fit(self.files) else { throw MeshError(.tooLarge, "a run takes at most \(RunFile.limits)") }
    }
}

extension RunHistory {
    /// Those of the input, and then those of the steps in the order in which these began.
    package var files: [(file: ChatFile, step: String?)] {
        (self.record.attachments?.own ?? []).map { (file: $0, step: nil) } + RecordedFiles(of: self).listed
    }
}
