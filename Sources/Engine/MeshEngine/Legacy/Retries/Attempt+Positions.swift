internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import Synchronization

// How a retry without a table recognizes steps: that of a run from before protocol 12, or of an older SDK.
extension Attempt {
    /// Returns the step's end if it must not execute.
    func placeByPosition(_ start: inout StepStart, _ nature: StepSlots.Nature) async throws -> StepEnd? {
        let settled = self.state.withLock { [start] state in
            state.history.steps[start.key].map { !$0.isSpare } == true
                ? nil
                : state.history.earlier.first { row in
                    row.path == nil && row.start.key == start.key && row.start.name == start.name
                        && (StepMatch.agree(row.start.digest, start.digest, isChanged: false)
                            || start.earlierDigests.contains(row.start.digest ?? ""))
                }
        }
        guard let settled else { return try await self.placeInSlot(&start, nature) }
        if let stall = try await self.awaitReplay(before: start) { try await self.stall(stall, at: start.key) }
        start.slot = settled.start.slot
        start.facts?.claims = settled.slot
        start.facts?.isSettled = true
        if settled.end != nil { try await self.stopIfDryRun(at: start) }
        return try await self.reuse(settled, for: start)
    }

    /// Gives a retry's step its slot. Returns its end if an earlier run has completed it under another key.
    private func placeInSlot(_ start: inout StepStart, _ nature: StepSlots.Nature) async throws -> StepEnd? {
        let placed = self.state.withLock { [start] state -> (StepSlots.Choice, OutcomeOrder?, RunHistory.Step?)? in
            guard state.worker != nil, let choice = state.replay.copied.slot(for: start, nature, in: state.history)
            else { return nil }
            guard choice.isNew, choice.stall == nil else { return (choice, nil, nil) }
            state.history.forget(start.key)
            return (choice, state.replay.order, choice.slot.flatMap { state.history.spares[$0] })
        }
        guard let (choice, order, spare) = placed else { return nil }
        if let stall = choice.stall { try await self.stall(stall, at: start.key) }
        start.slot = choice.slot
        await order?.withdraw(start.key)
        if let warning = choice.warning { await self.warn(warning, at: choice.isDoubtful ? nil : start.key) }
        guard var end = spare?.end, end.error != .canceled else { return nil }
        end = try await self.values.whole(end, of: spare)
        _ = try await self.knownStep(start)
        try await self.stopIfDryRun(at: start)
        start.copy = .exact
        if spare?.start.once == true { start.markOnce() }
        start.ranOn = spare?.start.ranOn
        start.childCall?.earlierRun = spare?.start.earlierChild
        // A record may refer to those of the steps before it.
        end.key = start.key
        end.record = nil
        end.blob = nil
        return try await self.inTurn(start) { start in
            try await self.record(start, end)
            return end
        }
    }

    func twin(of start: StepStart) -> MovedSteps.Twin? { self.state.withLock { $0.replay.copied.twin(of: start.key) } }
}

extension CopiedSteps {
    /// Nil unless the run recognizes earlier steps by their inputs.
    mutating func slot(for start: StepStart, _ nature: StepSlots.Nature, in history: RunHistory) -> StepSlots.Choice? {
        if self.slots == nil, let steps = history.record.lineage?.steps { self.slots = StepSlots(steps, in: history) }
        let choice = self.slots?.choose(for: start, nature, in: history)
        guard let steps = history.record.lineage?.moved else { return choice }
        if self.moved == nil { self.moved = MovedSteps.Search(steps, in: history) }
        var start = start
        start.slot = choice?.slot
        self.moved?.note(start, mayChangeTask: nature != .plain, in: history)
        return choice
    }

    /// Nil unless an earlier run has begun this step in another slot.
    func twin(of key: String) -> MovedSteps.Twin? { self.moved?.twins[key] }

    /// For the end of the function: an effect that it has not asked for may have been a reaction to the failure.
    func unusedEffects(in history: RunHistory) -> [String] {
        guard history.record.lineage?.forkedFrom != nil else { return [] }
        return history.spares.values.sorted { $0.index < $1.index }.filter { step in
            let isReplaced = self.slots == nil && history.steps[step.start.key]?.isSpare != true
            return step.hasEffect && !isReplaced && self.slots?.taken.contains(step.start.effect) != true
                && !self.asked.contains(step.start.key)
                && !StepKey.outerKeys(of: step.start.key).contains(where: self.asked.contains)
        }.map(\.start.key) + (self.slots?.missed ?? [])
    }
}
