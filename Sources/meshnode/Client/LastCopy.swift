internal import FoundationEssentials
internal import MeshAPI
internal import MeshWorkspaces

/// Remembers each local file as it was when it was last put into one workspace, or copied from it.
///
/// Any other file may hold its user's work, even if the workspace has a newer one. So a lost record loses no work.
struct LastCopy {
    private struct Stamp: Codable, Equatable {
        var size: Int
        var modified: Int
    }

    private static let lifetime: TimeInterval = 90 * 24 * 60 * 60

    /// Nil without a home directory.
    private let record: URL?
    private let directory: String
    /// By absolute path, since the next copy may name another directory of the same tree.
    private var stamps: [String: Stamp]

    /// - Parameter workspace: the names of an agent and its session, or the id of a run without a session.
    init(between directory: String, and workspace: [String]) {
        let state = stateDirectory(in: ProcessInfo.processInfo.environment)
        self.record = state.map { URL(filePath: $0 + "/copies/" + contentDigest(of: JSON.encode(workspace))) }
        self.directory = URL(filePath: directory).absoluteURL.resolvingSymlinksInPath().path
        let stored = self.record.flatMap { try? Data(contentsOf: $0) }
        self.stamps = stored.flatMap { try? JSON.decode([String: Stamp].self, from: Array($0)) } ?? [:]
    }

    func isUnchanged(_ path: WorkPath, _ status: LocalDirectory.Status) -> Bool {
        self.stamps[self.key(of: path)] == Stamp(size: status.size, modified: status.modified)
    }

    mutating func note(_ path: WorkPath, size: Int, modified: Int) {
        self.stamps[self.key(of: path)] = Stamp(size: size, modified: modified)
    }

    /// Also drops what is outdated. A read-only home directory must not fail the copy.
    func save() {
        guard let record = self.record else { return }
        let files = FileManager.default
        let folder = record.deletingLastPathComponent().path
        try? files.createDirectory(
            atPath: folder, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        let stamps = self.stamps.filter { files.fileExists(atPath: $0.key) }
        try? Data(JSON.encode(stamps)).write(to: record, options: .atomic)
        for name in (try? files.contentsOfDirectory(atPath: folder)) ?? [] {
            let path = folder + "/" + name
            guard let saved = try? files.attributesOfItem(atPath: path)[.modificationDate] as? Date else { continue }
            if saved + Self.lifetime < .now { try? files.removeItem(atPath: path) }
        }
    }

    private func key(of path: WorkPath) -> String { self.directory + "/" + path.text }
}
