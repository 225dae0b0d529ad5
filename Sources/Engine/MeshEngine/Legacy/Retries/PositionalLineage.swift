internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshStore

/// What a retry must know of the steps that it may execute again: their idempotency keys, and that they have begun.
struct PositionalLineage {
    /// Beyond this, all steps get new idempotency keys.
    private static let undoneMax = 1_000
    private static let bytesMax = 256 << 10

    private(set) var lineage = Lineage()

    /// New identities derive from it. A child that is retried after a backup gets the same ones after a restore.
    private let seed: String

    /// - Parameter retry: the id of the new run.
    init(of run: RunHistory, _ plan: PositionalPlan, as retry: String, through actors: ActorClient) async throws {
        self.seed = digest(retry, run.id)
        self.lineage.identity = self.seed
        let inherited = plan.isFork ? nil : run.record.lineage
        let marks = Set(plan.undone.map(Lineage.mark))
        if case let undone = (inherited?.undone ?? []) + marks.sorted(), !plan.isFork, undone.count <= Self.undoneMax {
            self.lineage.identity = run.record.identity(of: run.id)
            self.lineage.undone = undone.isEmpty ? nil : undone
        }
        guard actors.mesh.supports(.undoOnFailure) else { return }
        self.lineage.steps = EarlierSteps(
            of: run, kept: plan.kept.map(\.start), unkept: plan.unkept.map(\.start), undone: plan.undone,
            isFork: plan.isFork)
        self.lineage.steps?.acceptsDoubt = plan.isFork || plan.acceptsChanges
        let freed = run.steps.values.filter(plan.isUndone).map { Lineage.mark($0.start) }
        let once = plan.begun + run.displaced.map(\.start).filter { $0.once == true }
        let begun = Set((inherited?.begun ?? []) + once.map(Lineage.mark) + plan.writes.marks).subtracting(freed)
        var children = inherited?.children ?? [:]
        for step in plan.unkept where step.start.kind == .agent && !plan.isFork {
            guard let child = try await self.lineage(ofChildAt: step, of: run, plan, through: actors) else { continue }
            children[Lineage.mark(step.start)] = child
        }
        if let row = plan.repeatedRow {
            children[Lineage.mark(row.start)] = Lineage(identity: digest(self.seed, row.start.key))
        }
        if actors.mesh.supports(.callRecords) {
            self.noteFailedChildren(of: run, plan, after: inherited)
            if !plan.isFork { self.lineage.moved = Self.movedSteps(of: run, plan, children: children) }
        }
        self.lineage.noteWrites(of: plan.writes.forgotten, after: run.record.lineage)
        self.lineage.begun = begun.isEmpty ? nil : begun.sorted()
        self.lineage.children = children.isEmpty ? nil : children
        guard JSON.encode(self.lineage).count <= Self.bytesMax else {
            throw MeshError(
                .tooLarge,
                "a retry of \(run.id) would repeat too many children, concurrent steps and steps marked 'once' to protect them",
                hint: "name a step to retry from, or start a new run")
        }
    }

    private static func movedSteps(of run: RunHistory, _ plan: PositionalPlan, children: [String: Lineage])
        -> MovedSteps?
    {
        let unkept = plan.unkept.map(\.start)
        let restarted = unkept.filter { start in
            guard start.kind == .agent, let child = children[Lineage.mark(start)] else { return false }
            return child.begun != nil || child.children != nil || child.moved != nil
        }
        // These enter the retry's journal too.
        let resumed = plan.children.map { step in
            var start = step.start
            start.copy = .resumed
            return start
        }
        return MovedSteps(
            of: run, kept: plan.kept.map(\.start) + resumed, unkept: unkept,
            guarded: plan.begun + restarted,
            undone: plan.unkept.filter(plan.isUndone).map(\.start))
    }

    private mutating func noteFailedChildren(of run: RunHistory, _ plan: PositionalPlan, after inherited: Lineage?) {
        func mark(_ step: RunHistory.Step) -> String { Lineage.mark(ofCall: step.start, input: step.start.digest) }
        // A child may have built on a step that was undone.
        var children = plan.undone.isEmpty ? inherited?.failedChildren ?? [:] : [:]
        for step in run.steps.values where !children.isEmpty { children[mark(step)] = nil }
        for step in plan.unkept where plan.conditionalChildren.contains(step.start.key) {
            children[mark(step)] = step.start.child
        }
        self.lineage.failedChildren = children.isEmpty ? nil : children
    }

    /// For the child that the retry starts from the beginning if it reaches the step.
    private mutating func lineage(
        ofChildAt step: RunHistory.Step, of run: RunHistory, _ plan: PositionalPlan, through actors: ActorClient
    ) async throws -> Lineage? {
        let undoing = run.steps[WorkerFrame.undoPrefix + step.start.key]?.start.child
        guard var id = undoing ?? step.calledRun else { return nil }
        var found = try await actors.history(ofStopping: id, detail: .none)
        for _ in 0..<Lineage.hopsMax {
            guard let next = found?.record.lineage?.next, found?.status != .completed else { break }
            (id, found) = (next, try await actors.history(ofStopping: next, detail: .none))
        }
        let isIntact = step.hasSucceeded && undoing == nil
        let isResumed = plan.children.contains { $0.start.key == step.start.key }
        let last = step.end?.effects?.undoableRun
        // The steps of a child that has continued as new runs are as unknown as those of one that has expired.
        let hasContinued =
            found?.record.lineage?.next != nil || Set([last, step.calledRun].compactMap(\.self)).count > 1
        // The run that a fork has copied the child from may be retrying it.
        let isInUse = step.start.child == nil && undoing == nil && found?.end == nil
        guard let child = found, !isInUse, isResumed || !hasContinued else {
            var lineage = run.record.lineage(ofChildAt: step.start, in: run.id)
            lineage.begun = [Lineage.everyStep]
            if undoing != nil || !isIntact && step.end?.effects != nil {
                lineage.identity = digest(self.seed, step.start.key)
            }
            return lineage
        }
        guard child.end != nil else {
            throw MeshError(.conflict, "run \(id), a child of \(run.id), has not ended", hint: "retry when it has")
        }
        guard !isResumed else {
            // It is retried in turn. Its identity is still needed if that run expires.
            let identity = child.record.identity(of: id)
            let isKnown = identity == run.record.lineage(ofChildAt: step.start, in: run.id).identity
            return isKnown ? nil : Lineage(identity: identity)
        }
        var inner = try await PositionalLineage(
            of: child, PositionalPlan(restarting: child), as: self.seed, through: actors)
        guard isIntact else { return inner.lineage }
        // With another input it is another effect, and the input then gives it other keys.
        inner.lineage.identity = nil
        return inner.lineage.begun == nil && inner.lineage.children == nil && inner.lineage.steps == nil
            ? nil : inner.lineage
    }
}
