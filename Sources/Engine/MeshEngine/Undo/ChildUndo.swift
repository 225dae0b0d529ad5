internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns

/// Undoes the children of a run, in turn with its own steps.
///
/// A run that has ended never opens again. So the step `undo:KEY` starts a further child, which gets a copy of the
/// completed child's journal and only undoes it. The last run of a child that has continued as new runs undoes the earlier
/// ones in the same way, after its own steps.
struct ChildUndo {
    private let attempt: Attempt

    /// Nil unless the run is undoing its steps, and that covers its children.
    init?(_ attempt: Attempt) {
        let applies = attempt.withHistory { $0.record.undo != nil && $0.record.open?.undoing != nil }
        guard applies, !attempt.isDryRun else { return nil }
        self.attempt = attempt
    }

    static func key(ofEarlierRun id: String) -> String { WorkerFrame.undoPrefix + "@" + id }

    /// Throws `canceled` if everything was undone, like `function`, which undoes the run's own steps.
    func run(around function: () async throws -> JSONValue) async throws -> Never {
        try await self.awaitCanceledChildren()
        var failure = AgentError.canceled
        if self.attempt.history.undoKeys?.isEmpty == false {
            do { _ = try await function() } catch {
                self.attempt.abandon(ifMeshFailed: error)
                failure = AgentError(wrapping: error)
            }
        }
        guard !self.attempt.isOver else { throw CancellationError() }
        let unfinished = self.attempt.history.orderedSteps.filter {
            $0.end?.effects == .partlyUndone && $0.start.kind != .undo
        }
        var problems = try await self.undoChildren() + unfinished.map { "the child \($0.start.key) has steps left" }
        problems += try await self.undoEarlierRuns()
        throw failure == .canceled && !problems.isEmpty
            ? AgentError(.undoFailed, problems.prefix(10).joined(separator: "; ")) : failure
    }

    /// Takes the children that come before the undo step with this key, or else all. Returns the errors.
    @discardableResult
    func undoChildren(before key: String? = nil) async throws -> [String] {
        var problems: [String] = []
        for step in self.attempt.history.undoable {
            var start = StepStart(key: WorkerFrame.undoPrefix + step.start.key, kind: .undo, name: step.start.name)
            if start.key == key { break }
            guard let child = step.end?.effects?.undoableRun else { continue }
            start.isOrdered = true
            if let error = try await self.undo(child, as: start).error {
                problems.append("the child \(step.start.key): \(error.message.prefix(400))")
            }
        }
        return problems
    }

    /// Newest first. Returns the errors.
    private func undoEarlierRuns() async throws -> [String] {
        var (problems, next) = ([String](), self.attempt.record.earlierRunToUndo)
        while let id = next {
            guard let record = try await self.attempt.actors.record(of: id) else {
                return problems + ["run \(id), which it continues, has expired or was deleted"]
            }
            var start = StepStart(key: Self.key(ofEarlierRun: id), kind: .undo, name: record.agent)
            start.isOrdered = true
            if let error = try await self.undo(id, as: start).error {
                problems.append("the earlier run \(id): \(error.message.prefix(400))")
            }
            next = record.lineage?.undoable
        }
        return problems
    }

    /// They undo themselves, unless they have completed before the cancel reached them.
    private func awaitCanceledChildren() async throws {
        let history = self.attempt.history
        let waits = self.attempt.record.open?.waits.byKey ?? [:]
        for step in history.orderedSteps where waits[step.start.key]?.child != nil && step.start.kind != .undo {
            _ = try await self.attempt.wait(step.start) { throw CancellationError() }
        }
        if !waits.isEmpty { try await self.attempt.refreshOrAbandon() }
    }

    private func undo(_ child: String, as start: StepStart) async throws -> StepEnd {
        if let end = self.attempt.recordedEnd(of: start.key) { return end }
        guard self.attempt.child(at: start.key) == nil else {
            return try await self.attempt.wait(start) { throw CancellationError() }
        }
        var start = start
        let id = self.attempt.record.child(at: start.key, of: self.attempt.id)
        do { try await self.hold(id, toUndo: child, at: start.key) } catch {
            try Task.checkCancellation()
            let end = try await self.attempt.execute(start) { _ in throw error }
            try await self.attempt.refreshOrAbandon()
            return end
        }
        start.action = .child(StepStart.Child(run: id))
        return try await self.attempt.wait(start) { .heldChild }
    }

    private func hold(_ id: String, toUndo child: String, at key: String) async throws {
        let actors = self.attempt.actors
        guard let history = try await actors.history(of: child) else {
            throw AgentError(.notFound, "run \(child) has expired or was deleted")
        }
        let record = history.record
        let copy = JournalCopy(of: history, to: id, takesOver: true, through: actors)
        let start = RunStart(
            agent: record.agent, input: history.input, variables: history.variables, session: record.session)
        var owner = self.attempt.service.engine.service(forOwnerOf: record)
        owner.release = owner.engine.release(of: record)
        if let release = owner.release { try await owner.settings.releases?.manifest(of: release) }
        var request = try owner.request(for: start, checksInput: false)
        request.inherit(record.tags)
        request.keepOrder(of: record)
        // This run holds the session and the limits for the runs that it continues.
        let (isEarlier, gates) = (key == Self.key(ofEarlierRun: child), request.gates)
        if isEarlier { request.gates = [] }
        request.parent = try self.attempt.parent(of: request, step: key)
        if isEarlier { request.gates = gates.filter(\.isSession) }
        request.attachments = try await copy.files(record.attachments)
        var lineage = record.lineage ?? Lineage()
        var fork = RunFork(code: record.writer)
        (lineage.origin, lineage.next, lineage.latest, lineage.isOpen) = (nil, nil, nil, nil)
        if isEarlier { lineage.undoable = nil }
        if lineage.followsContinuation { lineage.wasContinued = true }
        lineage.continuedFrom = nil
        lineage.outline = nil
        lineage.forkedFrom = child
        lineage.identity = record.identity(of: child)
        if record.hasLentWorkspace { lineage.hasLentWorkspace = true }
        fork.history = record.history
        fork.isAside = true
        request.undo = .only
        request.lineage = lineage
        request.fork = fork
        request.code = record.code
        request.timeout = nil
        request.ownTimeout = nil
        request.gates.removeAll { $0.rate != nil }
        let _: (RunActor.Admission, _) = try await actors.call(run: id, .start(request))
        let steps = history.orderedSteps.filter { $0.end != nil && $0.start.key != WorkerFrame.body }
        try await copy.write(steps, notes: history.notes, table: RetryPlan.rows(leftBy: history))
    }
}

extension RunHistory {
    /// Its input builds on runs whose undo has begun.
    var hasUndoneEarlierRuns: Bool {
        self.record.lineage?.undoable.flatMap { self.steps[ChildUndo.key(ofEarlierRun: $0)]?.start.child } != nil
    }

    func checkHasKeptEarlierRuns() throws(MeshError) {
        guard self.hasUndoneEarlierRuns else { return }
        throw MeshError(
            .conflict, "run \(self.id) has undone the runs that it continues, so it cannot go on",
            hint: "retry its parent, or fork the parent from the step of this child")
    }
}
