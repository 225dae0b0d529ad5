internal import MeshDaemon
internal import MeshWorkspaces

extension UvWorkspace {
    /// Nil unless a lock above the project has it as a member, and git does not ignore that lock.
    static func around(_ project: String) async throws -> UvWorkspace? {
        for root in LocalGit.directories(from: project).dropFirst() where ProjectArchive.isFile(root + "/uv.lock") {
            var git = LocalGit(project: root)
            guard let lock = WorkPath("uv.lock"), try await !git.ignores(lock, isDirectory: false) else { continue }
            let bytes = try FileIO.read(root + "/uv.lock", limit: 100 << 20) ?? []
            if let found = Self(root: root, member: String(project.dropFirst(root.count + 1)), lock: bytes) {
                return found
            }
        }
        return nil
    }
}
