package import MeshRuns
package import MeshWorkspaces

/// What a step has done to its run's workspace. A stored format, like `JournalEntry`.
///
/// The run holds the packs from the turn that records it until it is deleted, so each step's files can be read.
package struct WorkspaceChange: Codable, Sendable {
    /// Only in a run's first change: what the run began with, before the files of its input.
    package var start: Snapshot?
    package var before: Snapshot
    package var after: Snapshot
    /// Those that the run did not hold yet.
    package var packs: [String]
    /// The names that leave the run's `files`.
    package var removed: [String]?
    /// The positions, among the step's files, of those that git ignores. Only a step that writes much has them.
    package var ignored: [Int]?

    package init(
        start: Snapshot? = nil, before: Snapshot, after: Snapshot, packs: [String], removed: [String]? = nil,
        ignored: [Int]? = nil
    ) {
        self.start = start
        self.before = before
        self.after = after
        self.packs = packs
        self.removed = removed
        self.ignored = ignored
    }

    private enum CodingKeys: String, CodingKey { case start, before, after, packs, removed, ignored }
}

extension StepKind {
    /// The node reads or changes the workspace, outside a tool's call.
    package static let files = Self("files")
}

extension JournalEntry {
    package var workspaceChange: WorkspaceChange? {
        switch self {
        case .ended, .earlier: self.stepEnd?.findings?.workspace
        case .finished(let end): end.workspace
        default: nil
        }
    }
}
