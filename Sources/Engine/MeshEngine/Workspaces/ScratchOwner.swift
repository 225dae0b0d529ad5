internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore
package import MeshWorkspaces

/// The session, or the run without one, for which a node keeps a scratch space.
package struct ScratchOwner: Sendable {
    /// The run that has last used the space, or that has lent it to a child.
    private let run: String
    private let session: ActorPath?

    fileprivate init(of attempt: Attempt) async throws {
        var run = attempt.id
        var record = attempt.record
        while record.hasLentWorkspace, let id = record.parent?.run, let parent = try await attempt.actors.record(of: id)
        {
            (run, record) = (id, parent)
        }
        self.run = run
        self.session = record.session == nil ? nil : record.filesOwner
    }

    /// False once the owner is deleted, or has gone on without this scratch space.
    package func needs(_ mark: ScratchMark, using actors: ActorClient) async throws -> Bool {
        guard let session = self.session else { return try await actors.record(of: self.run) != nil }
        // A run gives the session its files in the turn in which it leaves, so the order of these reads matters.
        let gate = try await actors.call(session, GateActor.Command.read(from: nil), as: GateActor.Record.self).answer
        if gate.running.contains(self.run) { return true }
        return try await FileTable.read(at: session, using: actors).snapshot?.scratch == mark
    }
}

extension Workspace {
    package func scratchOwner() async throws -> ScratchOwner { try await ScratchOwner(of: self.attempt) }

    /// For a scratch space on this node.
    package func newScratchMark() -> ScratchMark {
        ScratchMark(node: self.attempt.actors.mesh.localNode.description, id: randomID())
    }
}
