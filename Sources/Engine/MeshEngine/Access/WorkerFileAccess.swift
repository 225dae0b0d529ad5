internal import MeshAPI
package import MeshJournal
package import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Decides whether a team reaches the files of an owner outside its namespace.
///
/// The team's workers need those files to execute that owner's runs, and a worker may have an admin's key. So the team
/// reaches them while a worker has such a run, and at no other time.
package struct WorkerFileAccess {
    private let service: AgentService

    /// Nil unless a team is viewing an owner outside its namespace.
    package init?(_ service: AgentService) {
        guard let team = service.caller.namespace,
            service.caller.id.flatMap(service.namespaces.namespace(ofOwner:)) != team
        else { return nil }
        self.service = service
    }

    /// A run that has ended is replayed if its parent undoes it.
    package func check(run: RunRecord) throws(AccessError) {
        let isServed = run.open?.needsWorker ?? (run.undo != nil && run.code != nil)
        guard isServed || self.service.permissions.maySee(run) else { throw Self.refusal }
    }

    package func check(session gate: GateActor.Record) async throws {
        guard let id = gate.running.first, try await self.service.actors.record(of: id)?.open?.needsWorker == true
        else { throw Self.refusal }
    }

    private static var refusal: AccessError {
        AccessError(
            .forbidden, "these files belong to an owner outside the namespace",
            hint: "a team reaches them only while one of its workers executes a run that has them")
    }
}
