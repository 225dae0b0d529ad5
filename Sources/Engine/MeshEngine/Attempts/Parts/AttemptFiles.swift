internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshWorkers

/// An attempt's workspace, and the files that its function has written.
struct AttemptFiles {
    private(set) var workspace: Workspace.Shared?
    /// What a worker's function has written below `/state`, if its session's files are a workspace.
    private(set) var lastWrites: [String: FileWrite] = [:]
    /// What those writes have made of a `LentWorkspace`.
    private var lastChange: WorkspaceChange?
    /// The changes to the table of files.
    private var changes: [FileChange] = []
    private var isPerOwner = false

    /// Returns the workspace that all branches use, which is the first that was opened.
    mutating func open(_ new: Workspace.Shared) -> Workspace.Shared {
        self.workspace = self.workspace ?? new
        return self.workspace ?? new
    }

    mutating func keep(forWorkspace writes: [String: FileWrite]) { self.lastWrites = writes }
    mutating func keep(forParent change: WorkspaceChange) { self.lastChange = change }
    mutating func keep(forTable changes: [FileChange]) { self.changes = changes }
    mutating func useTableOfOwner() { self.isPerOwner = true }

    /// Adds the changes that a run commits when it completes.
    func add(to end: inout RunEnd) {
        end.files = self.changes.isEmpty ? nil : self.changes
        end.isPerOwner = self.isPerOwner && end.files != nil ? true : nil
        end.workspace = self.lastChange
    }
}
