internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

// Stops and ends a run, and reports its end to its gates and its parent.
extension RunMachine {
    mutating func timeOut(after limit: UInt64) {
        let awaited = self.record.open?.awaitedGate.map { ", and was waiting for \($0.awaited)" } ?? ""
        let error = AgentError(
            .timeout, "the run did not end within \(Duration.milliseconds(limit))\(awaited)",
            hint: (self.record.open?.needsWorker == true ? "raise its timeout" : "raise orchestration.timeout_seconds")
                + (self.record.parent == nil ? "" : ", or the timeout of the call"))
        self.stop(RunEnd(status: .failed, error: error))
    }

    /// The attempt gets a moment to record its partial text and its part of the conversation.
    mutating func stop(_ end: RunEnd) {
        guard let open = self.record.open, open.ending == nil, open.closing == nil else { return }
        var end = end
        end.stopIndex = self.record.journal.count
        self.record.open?.ending = .stopping(end)
        guard open.hold == nil else { return }
        // A run whose message a turn has taken ends with that turn.
        if let turn = self.record.joined, end.status == .canceled {
            return self.turn.tell(SystemPath.run(turn), RunActor.Command.cancel)
        }
        guard self.record.attempts > 0 else { return self.finish(end) }
        for key in open.waits.byKey.keys.sorted() { self.cancelWait(key) }
        self.turn.setTimer("stop", after: self.settings.stopGrace.wholeMilliseconds, RunActor.Command.stopOverdue)
        self.wake()
    }

    mutating func cancel() {
        guard self.record.open != nil else {
            guard let successor = self.record.lineage?.successor else { return }
            return self.turn.tell(SystemPath.run(successor), RunActor.Command.cancel)
        }
        self.stop(RunEnd(status: .canceled))
        if self.record.open != nil { self.turn.reply(true, entries: [Array("stopping".utf8)]) }
    }

    /// Cancels the children and the timers of the open waits, and records nothing.
    mutating func dropWaits() {
        for (key, wait) in (self.record.open?.waits.byKey ?? [:]).sorted(by: { $0.key < $1.key }) {
            if let child = wait.child {
                self.cancelChild(child)
            } else {
                self.turn.cancelTimer(Self.timer(ofSleep: key))
                if wait == .actor { self.reportWait(StepEnd(key: key, error: .canceled), isOfActor: true) }
            }
        }
        self.dropProviderWaits { _ in true }
        self.record.open?.waits.byKey = [:]
        self.record.open?.waits.receivers = []
    }

    mutating func finish(_ end: RunEnd, exchange: [[UInt8]] = [], by claim: RunRecord.Claim? = nil) {
        guard let open = self.record.open else { return }
        guard !self.beginUndo(before: end) else {
            // The attempt that undoes the steps makes its own copies.
            for blob in [end.sessionBlob, end.change?.body] + (end.joined ?? []).map(\.blob) { self.turn.release(blob) }
            return
        }
        // A failed attempt may add nothing to the session, but a run that was canceled meanwhile must keep its message.
        let hasFailedByItself = end.status == .failed && end.error != .canceled
        let lacksMessage = hasFailedByItself && open.stop?.status == .canceled && end.change == nil && exchange.isEmpty
        if claim == nil || lacksMessage, self.beginClosing(before: end) { return }
        self.dropWaits()
        var end = end
        if let closing = open.closing {
            end.status = closing.status
            end.error = closing.error
            end.failedStep = closing.failedStep
        }
        end.at = self.turn.now
        if let stop = open.stop { (end.status, end.error) = (stop.status, stop.error) }
        end.stopIndex = (open.stop ?? open.undoing)?.stopIndex
        let effects = self.endUndo(&end)
        if let files = end.files, end.status == .completed, self.record.session == nil,
            let owner = self.record.ownFiles(isPerOwner: end.isPerOwner == true)
        {
            self.turn.tell(owner, GateActor.Command.writeFiles(files, run: self.turn.runID))
        }
        self.endJoinedRuns(as: end, outputs: end.joined ?? [])
        // The exchange also has the messages of the runs that have steered this one.
        let callers = open.joined?.isEmpty == false ? nil : self.record.tags?.callers
        for gate in self.enteredGates {
            // The session keeps the exchange of a failed run only if it comes with a `change`.
            let keeps = gate.isSession && (end.status != .failed || end.change != nil) && self.record.isAside != true
            self.turn.leave(
                gate, exchange: keeps ? exchange : [], files: keeps ? end.files : nil,
                usage: self.record.lineage?.next == nil || end.status != .completed ? open.costs.usage : nil,
                attached: keeps ? end.sessionBlob : nil, change: keeps ? end.change : nil,
                snapshot: keeps ? end.sessionFiles : nil, callers: keeps ? callers : nil)
            if keeps { (end.sessionBlob, end.change) = (nil, nil) }
        }
        // A copy that nobody takes would outlast an erasure.
        self.turn.release(end.sessionBlob)
        self.turn.release(end.change?.body)
        if end.status != .completed { self.turn.release(end.parentBlob) }
        if let questions = open.questions { self.tellParent(.settled(questions: questions)) }
        if self.record.lineage?.next == nil {
            self.tellParent(of: end, costs: open.costs, effects: effects, claim: claim)
            self.callBack(with: end)
            self.tellOrigin(isOpen: false)
            self.noteUnreceivedSignals()
        }
        self.reportEnd(end, usage: open.costs.usage)
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
        if open.timeout != nil { self.turn.cancelTimer("timeout") }
        if open.clock != nil { self.record.open?.clock?.set(isRunning: false, in: &self.turn) }
        if case .delayed = open.phase { self.turn.cancelTimer("delay") }
        if open.stop != nil || open.closing != nil { self.turn.cancelTimer("stop") }
        if !self.settings.isEphemeral {
            self.turn.setTimer("expiry", after: self.record.retention, RunActor.Command.expired)
        }
        self.turn.state[RunActor.definitionKey] = nil
        if self.record.order != nil {
            self.sketch = WordSketch(accepted: self.turn.state[SegmentedLog.key(0)], end: end)
        }
        self.record.summary?.close(with: end, costs: open.costs)
        if !self.record.isTrial { self.host.countEnd(end.status, of: self.record.agent) }
        if end.outputStep != nil { end.output = nil }
        end.parentBlob = nil
        end.files = nil
        end.isPerOwner = nil
        end.sessionBlob = nil
        end.findings = nil
        end.isHandedOver = nil
        end.change = nil
        end.joined = nil
        end.sessionFiles = nil
        self.append(.finished(end))
        self.record.status = end.status
        self.record.budget = open.costs.budget
        if self.record.parent != nil, end.status != .completed { self.record.timeout = open.timeout?.limit }
        if self.record.session != nil, open.gates.admitted > 0 { self.record.history = open.gates.history }
        self.record.open = nil
        if let slot = self.record.slot { self.turn.updateIndex(slot, self.record.slotEntry(of: self.turn.runID)) }
    }

    /// The gates in which the run has a place, or waits for one.
    var enteredGates: [Gate] {
        guard let gates = self.record.open?.gates else { return [] }
        let entered = gates.all.prefix(gates.admitted + 1).filter { gate in
            gate.isSession || (gate.rate == nil ? gates.absence != .released : self.record.attempts == 0)
        }
        return entered + (gates.formerGate.map { [$0] } ?? [])
    }

    private mutating func tellParent(
        of end: RunEnd, costs: OpenRun.Costs, effects: ChildEffects?, claim: RunRecord.Claim?
    ) {
        guard let parent = self.record.parent else { return }
        var step = StepEnd(key: parent.step, error: end.error, usage: costs.usage)
        step.isUnpriced = costs.isUnpriced
        step.effects = effects
        switch end.status {
        case .completed:
            step.result = end.output
            step.exact = end.exact
            step.blob = end.parentBlob
        case .canceled: step.error = ChildCounts.cancelError(of: self.record.agent)
        default: break
        }
        // A run may have been stopped just as its attempt was completing it.
        var findings = end.findings
        if end.status != .completed {
            self.turn.release(findings?.attachments?.blob)
            findings = findings.map {
                Findings(
                    sources: $0.sources, isTruncated: $0.isTruncated, account: $0.account, hasEffect: $0.hasEffect,
                    outline: $0.outline)
            }
        }
        step = step.inheriting(findings)
        // Otherwise the parent must assume that a run which ends without its attempt has had effects.
        if end.status != .completed, step.account == nil, self.record.hasNoSteps { step.account = .empty }
        var isKnown = end.status == .completed ? end.isHandedOver : nil
        if let claim, let host = claim.callerHost, end.status == .completed, step.blob == nil,
            case let line = JSON.encode(step), line.count <= ActorTurn.noticeBytesMax
        {
            self.turn.notify(host, of: .completion(token: claim.token), lines: [line])
            isKnown = true
        }
        self.tellParent(.waitEnded(step, isKnown: isKnown))
    }
}
