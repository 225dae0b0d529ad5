package import MeshCore
internal import MeshRuns
package import MeshStore
internal import MeshWorkers
package import MeshWorkspaces

/// What a completed run does to one file.
package struct FileChange: Codable, Sendable {
    package var path: String
    /// Nil deletes it.
    package var content: StoredBytes?

    package init(path: String, content: StoredBytes? = nil) { (self.path, self.content) = (path, content) }

    private enum CodingKeys: String, CodingKey { case path, content }
}

/// The files of a `GateActor`, by path. A stored format. A small file's bytes have a key of their own in the state.
///
/// Once a workspace has used a session's files, they are in `snapshot`, but for those whose paths a snapshot cannot have.
package struct FileTable: Codable, Sendable {
    package struct File: Codable, Sendable {
        package var size: Int
        package var modified: UInt64
        package var blob: Blob?

        package init(size: Int, modified: UInt64, blob: Blob? = nil) {
            self.size = size
            self.modified = modified
            self.blob = blob
        }

        private enum CodingKeys: String, CodingKey { case size, modified, blob }
    }

    /// With a conversation's entries they fit an actor's keys, and a turn can claim and release a blob for each.
    package static let countMax = 500
    package static let pathBytesMax = 255
    /// A writer whose attempt is lost never sends its changes.
    package static let writerMilliseconds: UInt64 = 60_000
    package static let key = "files"
    package static let holders = (files: "session", origin: "origin")

    package var files: [String: File] = [:]
    /// The id of the `Volume` with the shared files, once one has been written.
    package var volume: String?
    package var snapshot: Snapshot?
    /// The files that were put, without the changes of runs.
    package var origin: Snapshot?
    /// The name of the base that they began with.
    package var base: String?
    /// The runs without a session whose changes are expected, and since when. They take turns in that order.
    package var writers: [String: UInt64]?

    package init() {}

    private enum CodingKeys: String, CodingKey { case files, volume, snapshot, origin, base, writers }

    package var isEmpty: Bool {
        self.files.isEmpty && self.volume == nil && self.snapshot ?? self.origin == nil && self.base == nil
            && self.writers == nil
    }

    /// It has neither files nor a base. A command may have left scratch space.
    package var takesBase: Bool {
        self.files.isEmpty && self.volume == nil && self.snapshot?.root == nil && self.origin == nil && self.base == nil
    }

    /// The `GateActor` for runs with neither a session nor a user. The admin token has the one that 0.7.0 gave to all.
    package static func path(of agent: String, owner: String?) -> ActorPath {
        owner.map { SystemPath.files(agent, "owner", digest($0)) } ?? SystemPath.files(agent)
    }

    /// The id of a session's `SnapshotActor`.
    package static func store(ofSession path: ActorPath) -> String { digest("snapshots", path.description) }
}

extension FileTable.File {
    package init(_ entry: FileEntry) { self.init(size: entry.size, modified: entry.milliseconds) }
}

extension RunRecord {
    /// The `GateActor` that has this run's own files. With `isPerOwner`, each owner has its own in place of the agent's.
    package func ownFiles(isPerOwner: Bool) -> ActorPath? {
        guard isPerOwner, self.filesOwner == SystemPath.files(self.agent) else { return self.filesOwner }
        return FileTable.path(of: self.agent, owner: self.owner)
    }

    /// The `GateActor` of this run's session or user, or else that of its agent.
    package var filesOwner: ActorPath? {
        guard self.session == nil else { return self.open?.gates.all.first?.actor }
        // An SDK that reports no source reads the agent's files, for every user.
        let knowsUsers = (self.open?.claim?.code ?? self.code)?.source != nil
        return (knowsUsers ? self.userFilesPath : nil) ?? SystemPath.files(self.agent)
    }
}
