internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshServices
internal import MeshWorkspaces

/// Saves an output that is too long for a tool's result in the workspace, and keeps its start and its end.
struct SavedOutput {
    /// The file in a `WorkTree` to which the supervisor writes.
    private static let fileName = "output"
    /// `search` and `read` take a file of this size.
    private static let partBytesMax = 8 << 20
    private static let readBytes = 1 << 20
    /// Older outputs are removed beyond this.
    private static let keptMax = (files: 32, bytes: 128 << 20)
    /// More than the files and directories that one output adds.
    private static let entriesMax = 32

    /// These three are of the text without secrets.
    private(set) var start: [UInt8] = []
    private(set) var end: [UInt8] = []
    private(set) var count = 0
    private var files: [WorkPath] = []
    private let name: String
    private let hasRoom: Bool

    /// Reads the `size` bytes that the tree's last program has printed. The draft must have no unsaved change.
    init(
        of tree: WorkTree, size: Int, named name: String, in draft: SnapshotDraft, of workspace: Workspace
    ) async throws {
        self.name = name
        self.hasRoom = try await Self.makeRoom(for: size, in: draft)
        let redactors = workspace.redactors
        // A secret can begin this far before a part that is read.
        let overlapBytes = redactors.map(\.longestBytes).max() ?? 0
        let file = try tree.top.open(Self.fileName)
        var pending = [UInt8]()
        for offset in stride(from: 0, to: size, by: Self.readBytes) {
            let overlap = Array(pending.suffix(overlapBytes))
            pending.removeLast(overlap.count)
            pending += try await BlockingWork.run { _ in
                redactors.reduce(overlap + (try file.read(min(Self.readBytes, size - offset)))) { $1.redact($0) }
            }
            while pending.count > Self.partBytesMax + overlapBytes { try await self.save(&pending, in: draft) }
        }
        while !pending.isEmpty { try await self.save(&pending, in: draft) }
    }

    /// Where the model finds all of it.
    var note: String {
        guard self.hasRoom else {
            return "the whole output is not saved: the workspace cannot take it in \(WorkPath.savedOutputs)"
        }
        return "the whole output is in " + self.files.map(\.text).joined(separator: ", ")
    }

    static func removeFile(from tree: WorkTree) { try? tree.top.remove(Array(Self.fileName.utf8)) }

    /// Takes one part from the start of `pending`, up to the end of a line if one is near.
    private mutating func save(_ pending: inout [UInt8], in draft: SnapshotDraft) async throws {
        var length = pending.count
        if length > Self.partBytesMax {
            let last = pending.prefix(Self.partBytesMax).suffix(Self.readBytes).lastIndex(of: 0x0A)
            length = last.map { $0 + 1 } ?? Self.partBytesMax
        }
        let part = Array(pending.prefix(length))
        pending.removeFirst(length)
        if self.count == 0 { self.start = Array(part.prefix(ToolLimits.readBytesMax)) }
        self.end = Array((self.end + part.suffix(ToolLimits.readBytesMax)).suffix(ToolLimits.readBytesMax))
        self.count += part.count
        let number = self.files.isEmpty && pending.isEmpty ? "" : "-\(self.files.count + 1)"
        guard self.hasRoom, let path = WorkPath("\(self.name)\(number).log")?.below(.savedOutputs) else { return }
        try await draft.write(part, to: path, mode: 0o644)
        self.files.append(path)
    }

    /// Removes the oldest outputs. False if the workspace cannot take this one.
    private static func makeRoom(for size: Int, in draft: SnapshotDraft) async throws -> Bool {
        let directory = WorkPath.savedOutputs
        guard (directory.ancestors + [directory]).allSatisfy({ draft[$0]?.isDirectory != false }) else { return false }
        let earlier = draft.base.entries(within: directory).filter { $0.path.name.hasSuffix(".log") }
        var bytes = size
        for (index, (path, entry)) in earlier.sorted(by: { $0.entry.modified > $1.entry.modified }).enumerated() {
            bytes += entry.size
            if index + 1 >= Self.keptMax.files || bytes > Self.keptMax.bytes { draft.remove(path) }
        }
        // A placeholder may be longer than the secret that it replaces.
        guard draft.base.count + Self.entriesMax <= WorkspaceLimits.count,
            (try? draft.checkLimits(adding: 2 * size)) != nil
        else { return false }
        // `git add` in the sandbox must not take them either.
        if let rules = WorkPath(".gitignore")?.below(directory), draft[rules] == nil {
            try await draft.write(Array("*\n".utf8), to: rules, mode: 0o644)
        }
        return true
    }
}
