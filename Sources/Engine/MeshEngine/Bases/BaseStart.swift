internal import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// Gives a new workspace its base before the run's function begins, so that every attempt and every SDK finds the same files.
struct BaseStart {
    private let attempt: Attempt

    /// Nil if the run cannot need a base. A retry, and a child that shares its parent's files, have a workspace already.
    init?(of attempt: Attempt, executing agent: Agent) {
        guard agent.takesBases, !attempt.service.settings.isEphemeral, case let record = attempt.record,
            record.tags?.base != nil || AgentBases.mayExist(of: attempt.agent, in: attempt.actors.mesh),
            record.workspace == nil, attempt.history.steps.isEmpty, !attempt.isStopping
        else { return nil }
        // A team's draft may have the name of an agent that the team cannot call.
        guard !record.isDraft || attempt.service.engine.service(forOwnerOf: record).permissions.mayUse(attempt.agent)
        else { return nil }
        self.attempt = attempt
    }

    func perform() async throws {
        let bases = try AgentBases(of: self.attempt.agent, using: self.attempt.actors)
        let record = self.attempt.record
        guard let gate = SessionRun(self.attempt).path else {
            guard let base = try await bases.baseOfNewWorkspace(named: record.tags?.base) else { return }
            let files = try await bases.files(of: base, in: self.attempt.history.ownStore)
            try await self.attempt.commit(.beginWorkspace(attempt: self.attempt.number, SnapshotHold(files)))
            return try await self.attempt.refreshOrAbandon()
        }
        guard let base = try await bases.base(named: record.tags?.base, forSessionAt: gate) else { return }
        var files = SnapshotHold(try await bases.files(of: base, in: FileTable.store(ofSession: gate)))
        files.base = base.name
        let command = GateActor.Command.beginFiles(run: self.attempt.id, files, callers: record.tags?.callers)
        _ = try await self.attempt.actors.call(gate, command, as: Ignored.self)
    }
}

extension Agent {
    package var takesBases: Bool { self.hasWorkspace || self.contract.kind == WorkerRegistry.kind }

    package func checkTakesBases() throws(MeshError) {
        guard !self.takesBases else { return }
        throw MeshError(
            .invalidArgument, "\(self.contract.name) has no workspace, so it cannot use a base",
            hint: "name a worker's function, or an agent with the tool 'workspace' or 'run_code'")
    }
}

extension RunRequest {
    /// For a retry, a continuation or a row of the given run, after it has inherited that run's tags.
    package mutating func keepBase(of record: RunRecord) {
        guard let base = record.tags?.base else { return }
        self.tags = self.tags ?? RunTags()
        self.tags?.base = base
    }
}

extension RunHistory {
    /// The id of the `SnapshotActor` of a run without a session.
    var ownStore: String { digest(self.id, String(self.record.created)) }
}

extension AgentService {
    /// Refuses at once what `BaseStart` would fail the run for.
    func checkBase(of request: RunRequest, as id: String) async throws {
        // A repeated request still finds its run.
        guard let name = request.tags?.base, try await self.record(of: id) == nil else { return }
        try self.permissions.checkMayUse(request.agent)
        let bases = try AgentBases(of: request.agent, using: self.actors)
        if request.session != nil, let gate = request.gates.first?.actor {
            _ = try await bases.base(named: name, forSessionAt: gate)
        } else {
            _ = try await bases.base(named: name)
        }
    }
}
