internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

/// What an open run waits for, in words.
struct WaitingText {
    /// The most steps, or groups of like steps, that the text names.
    private static let groupsMax = 3

    let run: RunHistory

    var text: String? {
        guard let open = self.run.record.open else { return nil }
        if open.hold != nil { return "the copy of its journal" }
        if let turn = self.run.record.joined { return "the end of run \(turn), which has taken its message" }
        if case .delayed = open.phase { return "the end of its delay, at \(wallTime(open.delayEnd ?? 0))" }
        if let gate = open.awaitedGate { return gate.awaited }
        if let stall = open.stall?.report, stall.unsettled != nil {
            return "a person's decision: \(stall.reason); \(stall.hint ?? "")"
        }
        if open.stall != nil, let stall = self.run.record.stallOfRetryByPosition {
            return "a cancel: \(stall.reason); \(stall.hint ?? "")"
        }
        if let stall = open.stall?.reason {
            let code = self.run.record.writer?.name.map { "a worker of version \($0)" } ?? "the code that began it"
            let other =
                open.undoing == nil
                ? "continue on the new code with 'meshnode runs retry \(self.run.id) --accept-changes', which executes a renamed step again"
                    + self.completedSteps(from: open.stall?.step)
                : "end it without the undo with 'meshnode runs cancel \(self.run.id)'"
            if let hint = open.stall?.report?.hint {
                return "code that matches its journal: \(stall); \(hint). Then \(other)"
            }
            return "code that matches its journal: \(stall). Start \(code), or \(other)"
        }
        if open.claim != nil || open.isParked, let text = open.providers?.text {
            return text + (open.isParked ? " (parked)" : "")
        }
        guard open.claim != nil || open.isParked else {
            if open.needsWorker, let release = self.run.record.release {
                return
                    "a worker of \(release.project)@\(release.version) with a free slot ('meshnode models explain \(release)')"
            }
            if open.waitsForVersion, self.run.record.attempts > 0, let version = self.run.record.code?.name {
                return
                    "a worker of \(self.run.record.agent) at version \(version) with a free slot ('meshnode workers')"
            }
            if open.needsWorker {
                return "a worker of \(self.run.record.agent) with a free slot ('meshnode workers')"
            }
            return "a node to execute it ('meshnode explain \(SystemPath.attempt(self.run.record.agent, self.run.id))')"
        }
        guard !self.run.isPartial else { return self.stepsInProgress(of: open) + (open.isParked ? " (parked)" : "") }
        let all = self.run.openSteps.compactMap { self.run.steps[$0] }.filter { $0.start.kind != .body }
        // Among many steps, the rare ones say most: the one question beside 200 children.
        let groups =
            all.count <= Self.groupsMax
            ? all.map { [$0] }
            : Dictionary(grouping: all) { [$0.start.kind.rawValue, $0.start.name] }.values.sorted {
                ($0.count, $0[0].index) < ($1.count, $1[0].index)
            }
        var steps = groups.prefix(Self.groupsMax).map { group in
            let step = group[0]
            if group.count > 1 {
                return step.start.child != nil
                    ? "\(group.count) runs of \(step.start.name ?? "")"
                    : "\(group.count) steps (\(step.start.name ?? step.start.kind.rawValue))"
            }
            if step.start.kind == .question {
                return "an answer to question \(Question.id(at: step.start.key, of: self.run.id))"
            }
            if step.start.kind == .signal {
                let others = open.unreceived.map { " (it has signals for \($0.joined(separator: ", ")))" } ?? ""
                return "the signal \(step.start.name ?? "")\(others)"
            }
            if step.start.isActorCall {
                let path = step.start.message?.value["path"]?.string
                return "the reply of \(path ?? "an actor") to \(step.start.name ?? step.start.key)"
            }
            if let child = step.start.child { return "run \(child) of \(step.start.name ?? "")" }
            let name = step.start.name.map { " (\($0))" } ?? ""
            return "step \(step.start.key)\(name)"
                + (step.start.isWait == true ? "" : " on \(step.node)")
        }
        if groups.count > Self.groupsMax { steps.append("and \(groups.dropFirst(Self.groupsMax).joined().count) more") }
        guard !steps.isEmpty else { return "attempt \(self.run.record.attempts) on \(open.claim?.node ?? "")" }
        return steps.joined(separator: ", ") + (open.isParked ? " (parked)" : "")
    }

    /// The effects from the stalled step on, which the new code has not matched.
    private func completedSteps(from key: String?) -> String {
        guard !self.run.isPartial else { return "; --dry-run lists the completed steps at risk" }
        let first = key.flatMap { self.run.steps[$0]?.index } ?? 0
        let keys = self.run.orderedSteps.filter { $0.index >= first && $0.hasEffect }.map {
            $0.start.key + ($0.start.child == nil ? "" : " with its child's steps")
        }
        return keys.isEmpty ? "" : "; the completed steps at risk are \(StepKey.list(keys))"
    }

    /// As far as the record tells.
    private func stepsInProgress(of open: OpenRun) -> String {
        if let count = self.run.record.summary?.children?.open, count > 0 { return counted(count, "child run") }
        if let signal = open.waits.receivers.first { return "the signal \(signal.name)" }
        let key = open.claim?.steps.last ?? open.waits.byKey.keys.min()
        return key.map { "step \($0)" } ?? "attempt \(self.run.record.attempts) on \(open.claim?.node ?? "")"
    }
}
