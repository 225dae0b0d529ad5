package import MeshCore
public import MeshRuns
package import MeshStore

/// The files of a run's input, of a tool's result or of a session's exchange. A stored format, like `JournalEntry`.
///
/// They lie one after the other in one blob, so that their owner claims and releases them with one message. The
/// `blob` of each file is that blob's id, `@` and the offset.
package struct Attachments: Codable, Sendable {
    /// Nil if the files have no bytes, or belong to an ancestor of the run or to its workspace.
    package var blob: Blob?
    package var files: [ChatFile]
    /// How many of the first files belong to earlier messages that the caller has supplied.
    package var earlier: Int?
    /// The rows of a batch, in place of files.
    @Boxed package var rows: BatchRows? = nil

    package init(blob: Blob? = nil, files: [ChatFile], earlier: Int? = nil) {
        self.blob = blob
        self.files = files
        self.earlier = earlier
    }

    private enum CodingKeys: String, CodingKey { case blob, files, earlier, rows }

    package var own: [ChatFile] { Array(self.files.dropFirst(self.earlier ?? 0)) }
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

extension ChatFile {
    package var location: (blob: String, range: Range<Int>)? {
        guard let parts = self.blob?.split(separator: "@"), parts.count == 2, let offset = Int(parts[1]) else {
            return nil
        }
        return (String(parts[0]), offset..<offset + self.size)
    }
}

extension RunStart {
    package func checkFiles(for contract: AgentContract) throws(MeshError) {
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
