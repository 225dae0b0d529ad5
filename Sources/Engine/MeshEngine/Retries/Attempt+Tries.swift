internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshWorkers
internal import Synchronization

/// What an attempt knows of the earlier tries of its steps.
struct AttemptTries {
    /// The worker and all members of the mesh know of kept answers.
    var isOn = false
    var earlier = EarlierTries()
    /// For the steps that a worker is about to execute, by their keys.
    var requests: [String: EarlierRequests] = [:]
    /// The `StepEnd.failedRequests` of the steps that are ending, by their keys.
    var failedRequests: [String: [String]] = [:]
}

// How a step's later try keeps the answers of its earlier tries.
extension Attempt {
    var keepsAnswers: Bool { self.tries.withLock { $0.isOn } }

    /// A worker calls the function of a step in progress again, without a further step.
    func beginTryInMemory(at key: String) async throws {
        guard self.keepsAnswers, !self.isDryRun else { return }
        try await self.refreshOrAbandon()
        let history = self.history
        self.tries.withLock { tries in
            let slot = tries.earlier.slot(at: key) ?? history.steps[key]?.start.effect ?? key
            tries.earlier.beginTry(at: key, slot: slot, in: history)
        }
    }

    /// What the earlier tries of the steps around it say of a step. It does not suspend, so equal steps keep their order.
    func matchEarlierTry(_ start: inout StepStart, isOnce: Bool) -> EarlierTries.Verdict? {
        let key = start.key
        guard start.of != nil || key.utf8.contains(UInt8(ascii: "/")) else { return nil }
        if let known = self.recordedStep(at: key) {
            if !known.isCopied {
                start.slot = known.start.slot
                start.facts?.requests = known.start.facts?.requests
                start.facts?.isRepeat = known.start.facts?.isRepeat
            }
            self.tries.withLock { $0.earlier.note(known.start) }
            return nil
        }
        guard self.keepsAnswers, !self.isDryRun else { return nil }
        if let first = start.of {
            let slot = self.tries.withLock { $0.earlier.slot(at: first) }
            start.slot = slot == first ? nil : slot
            return nil
        }
        var placed = start
        let verdict = self.tries.withLock { tries -> EarlierTries.Verdict? in
            guard let verdict = tries.earlier.verdict(for: placed, isOnce: isOnce) else { return nil }
            switch verdict {
            case .kept(let row): placed.follow(row, isKept: true)
            case .again(let row), .outcomeUnknown(let row): placed.follow(row, isKept: false)
            case .unsettled: break
            }
            tries.earlier.note(placed)
            return verdict
        }
        // Such a child cannot be retried, so it starts from its beginning.
        if verdict != nil, self.service.settings.isEphemeral || self.interceptor != nil {
            placed.childCall?.earlierRun = nil
        }
        start = placed
        if verdict != nil { self.noteSlot(of: placed) }
        return verdict
    }

    /// Records the step and returns its end, unless it must execute.
    func end(of start: StepStart, after verdict: EarlierTries.Verdict) async throws -> StepEnd? {
        let problem: String
        switch verdict {
        case .again: return nil
        case .kept(var row):
            if let end = row.end { row.end = try await self.values.whole(end, of: row.step).withoutCosts }
            return try await self.reuse(row, for: start)
        case .outcomeUnknown(let row): problem = "has begun as \(row.start.key), and may or may not have taken effect"
        case .unsettled(let key): problem = "could be \(key), which had another input or hid it"
        }
        let error = AgentError(
            .outcomeUnknown, "\(start.title) \(problem) in an earlier try of the step around it",
            hint: "it is marked 'once', so it was not executed again; give it the same input in each try, or take it "
                + "outside that step")
        return try await self.refuse(start, with: error)
    }

    /// Gives a step that executes the keys of its earlier requests, and prepares for the steps inside it.
    func beginExecution(of start: inout StepStart) async throws {
        guard self.keepsAnswers, !self.isDryRun else {
            start.facts?.requests = nil
            return
        }
        let key = start.key
        guard self.recordedEnd(of: key) == nil else { return }
        if let first = start.of {
            try await self.refreshOrAbandon()
            let history = self.history
            // An interrupted try keeps the keys with which it has begun.
            if history.steps[key] == nil {
                let earlier = history.steps.values.filter { ($0.start.of ?? $0.start.key) == first }
                start.facts?.requests = earlier.max { $0.index < $1.index }?.requests(in: history)
            }
            self.tries.withLock { [slot = start.effect] in $0.earlier.beginTry(at: key, slot: slot, in: history) }
        }
        self.tries.withLock { [start] tries in
            tries.earlier.note(start)
            tries.requests[key] = start.facts?.requests
        }
    }
}

extension StepEnd {
    /// The step that has executed keeps its usage, its files and what there is to undo.
    fileprivate var withoutCosts: StepEnd {
        var end = self
        (end.usage, end.model, end.firstItem, end.isUnpriced) = (nil, nil, nil, nil)
        (end.findings, end.undo, end.effects, end.account) = (nil, nil, nil, nil)
        (end.text, end.progressEnd) = (nil, nil)
        return end
    }
}
