internal import MeshAPI
internal import MeshServices
internal import MeshWorkspaces

/// Decides what `files put` and `files get` do with a path, from its local version, the workspace's, and their last copy.
///
/// Both SDKs have the same rules.
struct Comparison {
    enum Verdict {
        case copy
        /// Only the receiving side has changed it.
        case keep
        case conflict
    }

    let revision: String?
    var lastCopy: LastCopy
    private var remote: [WorkPath: WorkspaceVersions.Entry] = [:]

    init(of directory: String, with versions: WorkspaceVersions) {
        self.revision = versions.revision
        self.lastCopy = LastCopy(between: directory, and: versions)
        for entry in versions.files { if let path = WorkPath(entry.path) { self.remote[path] = entry } }
    }

    // MARK: Putting

    func verdict(putting local: FileVersion, at path: WorkPath) -> Verdict {
        let remote = self.remote[path]
        if planted(.blindPut) { return .copy }
        guard local != remote?.version else { return .copy }
        guard let last = self.base(forPutting: path) else {
            if remote?.changed != true { return .copy }
            if local == remote?.put?.version { return .keep }
            return local.hasContent(of: remote?.version) ? .copy : .conflict
        }
        if remote?.version == last.remote { return .copy }
        return local == last.local || local.isDirectory && remote?.version?.isDirectory != false ? .keep : .conflict
    }

    /// Whether copying it replaces a version that came from elsewhere, and that this directory has never had.
    func replacesOtherPut(_ local: FileVersion, at path: WorkPath) -> Bool {
        guard self.lastCopy[path] == nil, let remote = self.remote[path]?.version else { return false }
        return !local.hasContent(of: remote)
    }

    /// Nil also if the session was deleted since the last copy, or if a rewind has taken back this directory's put.
    private func base(forPutting path: WorkPath) -> LastCopy.Entry? {
        guard !self.remote.isEmpty, let last = self.lastCopy[path] else { return nil }
        return last.put != nil && self.remote[path]?.put == nil ? nil : last
    }

    // MARK: Getting

    /// A directory that has none of the files of the last copy was emptied or made anew, and gets all of them again.
    mutating func forgetIfEmptied(_ top: LocalDirectory) {
        let copied = self.remote.keys.filter { self.lastCopy[$0] != nil }
        let hasFile = copied.contains { path in
            (try? top.directory(path.parent))?.status(of: path.name).map { $0.kind != .directory } ?? false
        }
        if !hasFile { for path in copied { self.lastCopy.forget(path) } }
    }

    func isUnchangedInWorkspace(_ path: WorkPath) -> Bool {
        self.lastCopy[path].map { $0.remote == self.remote[path]?.version } ?? false
    }

    /// - Parameter isOlder: the workspace's version has an earlier time than the local one.
    func verdict(getting remote: FileVersion, over local: FileVersion?, at path: WorkPath, isOlder: Bool) -> Verdict {
        guard local != remote else { return .copy }
        guard let last = self.lastCopy[path] else {
            let isPut = local == self.remote[path]?.put?.version && !isOlder
            return local == nil || isPut || remote.hasContent(of: local) ? .copy : .conflict
        }
        if remote == last.remote { return local == last.local ? .copy : .keep }
        return local == last.local && !self.hasLostPut(at: path) ? .copy : .conflict
    }

    mutating func noteGet(of remote: FileVersion, as local: FileVersion, at path: WorkPath) {
        let put = self.hasLostPut(at: path) ? nil : self.lastCopy[path]?.put
        self.lastCopy.note(path, local: local, remote: remote, put: put)
    }

    /// Whether the workspace's version descends neither from what this directory has put, nor from a newer put.
    private func hasLostPut(at path: WorkPath) -> Bool {
        if planted(.trustedPut) { return false }
        guard let own = self.lastCopy[path]?.put else { return false }
        guard let put = self.remote[path]?.put else { return true }
        return put.version != own.version && put.modified <= own.modified
    }
}
