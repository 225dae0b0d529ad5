internal import MeshAPI
package import MeshJournal
package import MeshRuns
internal import MeshStore

/// Reads what the children of a run have done.
///
/// A step names only the first run of its child. The child may have continued as new runs, may have been retried and may
/// have children of its own. An undo, a retry, a fork and a settlement must count all of those runs.
package struct Descendants {
    package enum Finding {
        /// With the key of the step that has asked it, or whose child has.
        case question(Question, at: String)
        /// The runs that knew the questions of this step's child were deleted.
        case lost(at: String)
    }

    /// The most runs that one search reads.
    private static let runsMax = 1_000

    private let service: AgentService
    private var actors: ActorClient { self.service.actors }

    package init(readingWith service: AgentService) { self.service = service }

    // MARK: Undone effects

    /// The last run of a child, if it has undone runs that it continues. Such a child cannot go on from that run.
    func lastRun(ifUndone child: String) async throws -> RunHistory? {
        let id = try await self.service.latest(of: child)
        guard try await self.actors.record(of: id)?.lineage?.undoable != nil,
            let run = try await self.actors.history(ofStopping: id, detail: .none), run.hasUndoneEarlierRuns
        else { return nil }
        return run
    }

    /// Whether the child that ends with this run has left no effect, so that it can start from its beginning.
    func isWhollyUndone(_ last: RunHistory) async throws -> Bool {
        var (runsLeft, isUndone) = (Self.runsMax, true)
        let own = UndoneSteps(in: last)
        let isRead = try await self.visitRuns(endingWith: last, &runsLeft) { run in
            let hasUndoSucceeded = last.steps[ChildUndo.key(ofEarlierRun: run.id)]?.hasSucceeded == true
            // The child of a step may have had further effects, which have no undo.
            isUndone =
                isUndone && run.hasFacts && !RetryPlan.rows(leftBy: run).contains { $0.has(.effect) }
                && TriedStep.all(of: run.orderedSteps).filter(\.hasEffect).allSatisfy {
                    $0.last.end?.undo == true && (run.id == last.id ? own.contains($0.last) : hasUndoSucceeded)
                }
        }
        return isRead && isUndone && last.steps.values.allSatisfy { $0.start.kind != .undo || $0.hasSucceeded }
    }

    /// Whether an ancestor has undone this completed run. Its own journal does not show that.
    func wasUndoneByAncestor(_ run: RunHistory) async throws -> Bool {
        var run = run
        while run.status == .completed, run.record.undo != nil, let call = run.record.parent,
            let parent = try await self.actors.history(of: call.run, detail: .none)
        {
            if UndoneSteps(in: parent).keys.contains(call.step) || parent.undoneSteps.contains(call.step) {
                return true
            }
            run = parent
        }
        return false
    }

    // MARK: Questions

    /// The first matching question among these steps and their descendants, whatever its answer was.
    ///
    /// - Parameter steps: of the run's journal or of its table.
    package func question(among steps: [RunHistory.Step], of run: RunHistory, where matches: (Question) -> Bool)
        async throws -> Finding?
    {
        var (runsLeft, unread) = (Self.runsMax, [String: String]())
        for step in steps {
            let (start, key) = (step.start, step.start.key)
            if start.kind == .question {
                let rows = run.earlier.filter { $0.slot == start.effect }.map(\.question)
                let found = (rows + [run.question(at: key)]).compactMap(\.self).first(where: matches)
                if let found { return .question(found, at: key) }
            }
            if step.isWitnessed { unread[start.effect] = key }
            var children = step.isWitnessed ? [] : [start.earlierChild, start.child].compactMap(\.self)
            while let child = children.popLast() {
                var found: Question?
                var isRead = false
                if runsLeft > 0, let last = try await self.latestRun(of: child) {
                    isRead = try await self.visitRuns(endingWith: last, &runsLeft) { each in
                        found = found ?? (each.asked.values + each.earlier.compactMap(\.question)).first(where: matches)
                        children += each.steps.values.filter { !$0.isWitnessed }.compactMap(\.calledRun)
                        children += each.earlier.compactMap(\.start.earlierChild)
                    }
                }
                if let found { return .question(found, at: key) }
                if !isRead { unread[start.effect] = key }
            }
        }
        return try await self.question(shownOn: run, below: unread, where: matches)
    }

    /// A descendant's question also enters the journal of each ancestor, where it outlives the descendant.
    ///
    /// - Parameter calls: the keys of the children's steps, by their slots.
    private func question(shownOn run: RunHistory, below calls: [String: String], where matches: (Question) -> Bool)
        async throws -> Finding?
    {
        var (run, calls) = (run, calls)
        for _ in 0..<Lineage.hopsMax {
            guard let first = calls.values.min() else { return nil }
            for question in run.asked.values where question.run != run.id && matches(question) {
                guard let key = try await self.step(of: run.id, above: question.run), let step = run.steps[key] else {
                    return .question(question, at: first)
                }
                if let key = calls[step.start.effect] { return .question(question, at: key) }
            }
            // A child that was copied or resumed has asked its questions below an earlier run.
            for start in run.steps.values.map(\.start) {
                guard let key = calls.removeValue(forKey: start.effect) else { continue }
                if let slot = start.facts?.claims ?? start.copy.map({ _ in start.effect }) { calls[slot] = key }
            }
            guard let id = run.record.lineage?.forkedFrom, let next = calls.values.min() else { return nil }
            guard let earlier = try await self.actors.history(of: id, detail: .none) else { return .lost(at: next) }
            run = earlier
        }
        return calls.values.min().map(Finding.lost)
    }

    /// The key of the step that leads to a descendant. Nil if a run between them was deleted.
    private func step(of run: String, above descendant: String) async throws -> String? {
        var parent = try await self.actors.record(of: descendant)?.parent
        while let id = parent?.run, id != run { parent = try await self.actors.record(of: id)?.parent }
        return parent?.step
    }

    // MARK: The runs of one child

    private func latestRun(of child: String) async throws -> RunHistory? {
        try await self.actors.history(of: self.service.latest(of: child), detail: .none)
    }

    /// Visits the run and those that it continues. A retry stands for the runs that it retries. False if one is missing.
    private func visitRuns(endingWith last: RunHistory, _ runsLeft: inout Int, _ visit: (RunHistory) -> Void)
        async throws -> Bool
    {
        var (run, isRetried) = (last, false)
        while runsLeft > 0 {
            runsLeft -= 1
            if !isRetried { visit(run) }
            guard let lineage = run.record.lineage, lineage.followsContinuation else { return true }
            guard let id = lineage.continuedFrom ?? lineage.forkedFrom,
                let earlier = try await self.actors.history(of: id, detail: .none)
            else { return false }
            (run, isRetried) = (earlier, lineage.continuedFrom == nil)
        }
        return false
    }
}

extension RunHistory.Step {
    /// Its run has started the child and has seen it complete, so that run's journal has all of the child's questions.
    fileprivate var isWitnessed: Bool {
        self.hasSucceeded && self.start.child != nil && self.start.copy == nil && self.start.facts?.claims == nil
    }
}
