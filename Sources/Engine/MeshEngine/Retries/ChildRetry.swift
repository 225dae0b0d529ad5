internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// What becomes of the child of an earlier run or try when the function calls it again. No child is retried before that.
enum ChildRetry: Sendable {
    /// Its retry is on hold, and takes over from it.
    case held(RunFork.Child)
    /// A run with this id is on hold, and leaves it as it is: it was undone, or belongs to a run that was forked.
    case copied(String)
    /// It was retried by itself and has completed, or it cannot be retried.
    case ended(StepEnd)
    case expired
    /// It has continued as new runs, and this last one has undone all of their effects.
    case undone(String)

    /// Records the step. Returns false if the child must start from its beginning.
    static func begin(_ start: StepStart, _ request: inout RunRequest, in attempt: Attempt) async throws -> Bool {
        var start = start
        var retry = ChildRetry.expired
        do { retry = try await Retries(service: attempt.service).retry(childAt: start, request, of: attempt) } catch {
            try Task.checkCancellation()
            attempt.abandon(ifMeshFailed: error)
            retry = .ended(StepEnd(key: start.key, error: AgentError(wrapping: error)))
        }
        func begin(_ child: String, _ wait: RunActor.Wait) async throws {
            start.childCall?.run = child
            start.childCall?.earlierRun = nil
            start.facts?.isBorrowed = nil
            attempt.children.withLock { [start] in _ = $0.add(child, at: start.key) }
            try await attempt.begin(start, wait)
        }
        switch retry {
        case .held(let child): try await begin(child.new, .retriedChild(child))
        case .copied(let child): try await begin(child, .heldChild)
        case .ended(let end):
            start.markWait()
            try await attempt.record(start, end)
            attempt.inbox.invalidate()
        case .undone(let last):
            let identity = digest(request.lineage?.identity ?? "", last)
            request.lineage = Lineage(identity: identity)
            return false
        case .expired:
            guard var lineage = request.lineage else { return false }
            lineage.begun = [Lineage.everyStep]
            lineage.matchesByInput = attempt.record.lineage?.matchesByInput
            start.facts?.outline?.apply(to: &lineage)
            request.lineage = lineage
            return false
        }
        return true
    }
}

extension Retries {
    /// Leaves the retry of a step's `earlierChild` on hold. A repeat after a crash finds the same retry.
    fileprivate func retry(childAt step: StepStart, _ call: RunRequest, of attempt: Attempt) async throws -> ChildRetry
    {
        let isBorrowed = step.facts?.isBorrowed == true
        let found: RunHistory?
        do { found = try await self.endedChild(step.earlierChild, of: attempt.id) } catch let error as MeshError
            where error.code == .conflict && isBorrowed
        {
            // The run that was forked is retrying it.
            found = nil
        }
        guard let child = found else {
            guard step.facts?.allowsNewChild == false else { return .expired }
            guard step.childCall?.isFurtherTry != true else {
                throw AgentError(
                    .outcomeUnknown, "the run of \(step.title) has expired after it had taken effect",
                    hint: Settlement.hint(for: step.key, in: attempt.id))
            }
            guard attempt.record.rows != nil else {
                throw MeshError(.conflict, "the earlier child of step \(step.key) cannot be read", hint: "retry again")
            }
            throw MeshError(
                .conflict, "the run of this row has expired after it had taken effect",
                hint: "'meshnode runs retry \(attempt.id) --from \(step.key)' executes all of its steps again")
        }
        if child.hasUndoneEarlierRuns, try await Descendants(readingWith: self.service).isWhollyUndone(child) {
            return .undone(child.id)
        }
        let parent = attempt.record
        let isUndone = child.record.undoneRun != nil
        if !isUndone,
            let end = try await self.result(of: child, as: step.key, isUndoable: parent.undo != nil && !isBorrowed)
        {
            return .ended(end)
        }
        try child.checkHasRecognizableSteps(calledAt: step.key)
        var request = RetryRequest(acceptsChanges: parent.lineage?.acceptsChanges == true)
        request.matchesByInput = parent.lineage?.matchesByInput == true
        request.settled.rows = attempt.settlements(ofChildIn: step.effect)
        request = request.forChild(in: step.effect)
        (request.restarts, request.borrowsChildren) = (isUndone, isBorrowed)
        var copy = Copy(
            id: self.id(ofRetryOf: child.id, below: call.parent), parent: call.parent, takesOver: !isBorrowed,
            funding: Funding(call))
        if step.childCall?.isFurtherTry == true {
            copy.call = call
            copy.call?.watchers = parent.open?.watchers ?? []
            copy.call?.traceparent = parent.trace?.traceparent()
        }
        try await self.start(copy, of: child, request)
        guard !isUndone, !isBorrowed else { return .copied(copy.id) }
        return .held(RunFork.Child(step: step.key, old: child.id, new: copy.id, progress: child.record.progress))
    }
}

extension Attempt {
    fileprivate func settlements(ofChildIn slot: String) -> [EarlierStep] {
        self.withHistory { history in
            self.childSettlements.withLock { rows in
                rows = rows ?? history.earlier.filter { $0.path != nil }
                return rows?.filter { $0.path?.first == slot } ?? []
            }
        }
    }
}
