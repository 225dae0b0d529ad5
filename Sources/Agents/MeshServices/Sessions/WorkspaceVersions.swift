package import MeshWorkspaces

/// What a client needs to compare a workspace with a local directory, as the API shows it.
package struct WorkspaceVersions: Codable, Sendable {
    /// The version that was last put at a path, and that the current one descends from.
    package struct Put: Codable, Sendable {
        package var version: FileVersion
        /// The file's own time, in milliseconds since 1970.
        package var modified: Int

        package init(_ version: FileVersion, modified nanoseconds: Int) {
            self.version = version
            self.modified = nanoseconds / 1_000_000
        }
    }

    package struct Entry: Codable, Sendable {
        /// Relative to `directory`.
        package var path: String
        /// Nil if a run has removed it.
        package var version: FileVersion?
        /// Nil if nothing was put there, or if a rewind has taken the put back.
        package var put: Put?
        /// A run has made it differ from what was put, or from what a rewind has restored in place of that.
        package var changed: Bool
    }

    /// Differs between meshes, owners, agents and sessions. A run has that of its session.
    package var workspace: String
    /// Changes whenever the session's files do. Nil for a run.
    package var revision: String?
    /// The directory that was asked for, or that of the file. It is empty for the top.
    package var directory: String
    package var files: [Entry]
}

extension WorkspaceVersions {
    /// - Parameters:
    ///   - origin: the files that were put.
    ///   - start: what a run began with, which may be older than those.
    init(
        _ files: Manifest, origin: Manifest, start: Manifest? = nil, within top: WorkPath?, workspace: String,
        revision: String? = nil
    ) {
        let base = top.flatMap { files[$0]?.isDirectory == false ? $0.parent : $0 }
        let paths = Set([files, origin].flatMap { manifest in manifest.paths { $0.isWithin(top) } })
        let entries = paths.sorted().compactMap { path -> Entry? in
            guard let relative = path.relative(to: base) else { return nil }
            var put = origin[path].flatMap { $0.isTakenBack ? nil : $0 }
            if let start, let last = put, !FileEntry.isSame(start[path], last),
                start[path]?.modified ?? .min <= last.modified
            {
                put = start[path]
            }
            return Entry(
                path: relative.text, version: files[path].map { FileVersion($0) },
                put: put.map { Put(FileVersion($0), modified: $0.modified) },
                changed: !FileEntry.isSame(files[path], origin[path]))
        }
        self.init(workspace: workspace, revision: revision, directory: base?.text ?? "", files: entries)
    }
}
