internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

// Questions and budgets, both of which hold for a run together with its descendants.
extension RunMachine {
    /// A question of this run or of a descendant has opened. The timeout stands still until none is open.
    mutating func asked(_ question: Question) {
        guard let open = self.record.open, open.questions?.contains(question.id) != true else { return }
        if open.questions == nil, let due = open.timeout?.due {
            self.turn.cancelTimer("timeout")
            self.record.open?.timeout?.left = due - min(due, self.turn.now)
        }
        self.record.open?.questions = (open.questions ?? []) + [question.id]
        self.append(.asked(question))
        self.tellParent(.asked(question))
        self.releaseSlot()
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
    }

    /// These questions were answered, have expired or were canceled.
    mutating func settled(_ ids: [String]) {
        guard let open = self.record.open, case let ids = ids.filter((open.questions ?? []).contains), !ids.isEmpty
        else { return }
        let rest = open.questions?.filter { !ids.contains($0) } ?? []
        self.record.open?.questions = rest.isEmpty ? nil : rest
        if rest.isEmpty, let left = open.timeout?.left { self.startTimeout(after: left) }
        self.append(.settled(questions: ids))
        self.tellParent(.settled(questions: ids))
    }

    /// Counts usage of this run or of a descendant against the run's budget.
    mutating func spent(_ usage: Usage) {
        guard let open = self.record.open, let budget = open.costs.budget else { return }
        let total = (open.costs.spent ?? Usage()) + usage
        self.record.open?.costs.spent = total
        if let error = budget.error(for: total) { self.stop(RunEnd(status: .failed, error: error)) }
    }

    /// Counts the usage of one of this run's own steps against every budget that it is under.
    mutating func spend(_ usage: Usage) {
        for run in self.record.parent?.budgets ?? [] where SystemPath.isSegment(run) {
            self.turn.tell(SystemPath.run(run), RunActor.Command.spent(usage))
        }
        self.spent(usage)
    }

    /// Counts a step of this run against every budget that it is under. What an undo does is free.
    mutating func count(_ step: StepStart, isChild: Bool) {
        guard self.record.parent?.counters != nil || self.record.open?.costs.budget?.counts == true,
            self.record.open?.ending == nil, ![.body, .note, .patch, .timeout, .cut].contains(step.kind)
        else { return }
        let count = StepCount(steps: 1, descendants: isChild ? 1 : 0)
        for run in self.record.parent?.counters ?? [] where SystemPath.isSegment(run) {
            self.turn.tell(SystemPath.run(run), RunActor.Command.counted(count))
        }
        self.counted(count)
    }

    mutating func counted(_ count: StepCount) {
        guard let budget = self.record.open?.costs.budget, budget.counts else { return }
        let total = (self.record.summary?.begun ?? StepCount()) + count
        self.record.summary?.begun = total
        if let error = budget.error(for: total) { self.stop(RunEnd(status: .failed, error: error)) }
    }

    mutating func tellParent(_ command: RunActor.Command) {
        guard let parent = self.record.parent, SystemPath.isSegment(parent.run) else { return }
        self.turn.tell(SystemPath.run(parent.run), command)
    }
}
