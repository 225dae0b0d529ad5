internal import FoundationEssentials
internal import MeshAPI
internal import MeshWorkspaces

/// Remembers when a local directory was last put into a workspace, or filled from one.
///
/// A file that has changed since then holds its user's work, even if the agent has changed its own copy later still.
struct LastCopy {
    private static let nanosecondsPerMillisecond = 1_000_000

    private let record: URL
    private let began = Int(wallClock()) * LastCopy.nanosecondsPerMillisecond

    /// `part` is the path to which a copy is limited. Nil without a home directory.
    init?(of directory: String, part: String? = nil) {
        guard let state = stateDirectory(in: ProcessInfo.processInfo.environment) else { return nil }
        let name = URL(filePath: directory).resolvingSymlinksInPath().path + "\0" + (part ?? "")
        self.record = URL(filePath: state + "/copies/" + contentDigest(of: Array(name.utf8)))
    }

    /// In nanoseconds since 1970.
    var time: Int? { (try? String(contentsOf: self.record, encoding: .utf8)).flatMap { Int($0) } }

    /// Records the copy that began when this value was made. A read-only home directory must not fail that copy.
    func update() {
        let directory = self.record.deletingLastPathComponent()
        try? FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        try? Data(String(self.began).utf8).write(to: self.record, options: .atomic)
    }
}
