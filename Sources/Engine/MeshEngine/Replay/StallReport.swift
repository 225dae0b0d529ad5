internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// Finds the line and the two values of a stall. The worker is asked only now, so other steps pay nothing for it.
struct StallReport {
    private static let answerTimeout = Duration.seconds(2)
    /// In Unicode scalars: the length of a value's excerpt, and how much of it precedes the first difference.
    private static let (excerptLength, leadLength) = (300, 60)
    private static let sameCodeHint =
        "the code has not changed, so it depends on something outside its steps, such as the clock, a random number, "
        + "a file or a setting; read that inside a step"

    let attempt: Attempt

    func completing(_ stall: RunStall) async -> RunStall {
        let (history, worker, isChanged) = self.attempt.state.withLock {
            ($0.history, self.attempt.worker, $0.replay.check?.isChanged)
        }
        let isShown = !self.attempt.observer.isOff && history.showsValues
        var stall = stall
        guard stall.doubts == nil else {
            for (index, doubt) in (stall.doubts ?? []).enumerated() {
                let input = isShown ? await self.input(of: doubt.start) : nil
                stall.doubts?[index].input = input.map { EarlierStep.shown(Secrets.redactor.redact($0)) }
            }
            stall.location = self.attempt.state.withLock { [stall] in $0.replay.descriptions[stall.step ?? ""]?.location
            }?
            .clipped(to: AgentLimits.noteLengthMax)
            return stall
        }
        let description = await self.description(
            of: worker?.hasDiagnostics == true ? stall.request : nil, by: worker,
            wantsInput: self.attempt.service.settings.recordsArguments)
        stall.location = description?.location?.clipped(to: AgentLimits.noteLengthMax) ?? stall.location
        if isChanged == false, stall.step != nil, worker?.versions[history.agent]?.source != nil {
            stall.hint = Self.sameCodeHint
        }
        guard isShown, let start = stall.differing, let step = history.steps[start.key] else { return stall }
        var values = [await self.input(of: step, in: history), start.input ?? description?.input].map {
            $0.map { Secrets.redactor.redact($0) }
        }
        if start.kind == .model, start.input != nil {
            // The recorded request has its provider's form, so only the texts can be compared.
            let old = values[0].map(Self.texts) ?? []
            let new = values[1].map(Self.texts) ?? []
            values = [old.last { !new.contains($0) }, new.last { !old.contains($0) }]
        }
        (stall.recorded, stall.asked) = Self.excerpts(values[0]?.canonical, values[1]?.canonical)
        return stall
    }

    /// The input of a step that a person must settle. Only a worker knows that of its own steps.
    func input(of start: StepStart) async -> JSONValue? {
        let worker = self.attempt.worker
        guard start.work != nil,
            worker?.hasDiagnostics == true || worker?.features.contains(WorkerFrame.retriesFeature) == true
        else { return start.input }
        return await self.description(of: start.key, by: worker, wantsInput: !self.attempt.observer.isOff)?.input
    }

    private func description(of key: String?, by worker: WorkerChannel?, wantsInput: Bool) async -> WorkerFrame
        .Description?
    {
        guard let key, let worker else { return nil }
        let frame = NodeFrame.describe(key: key, wantsInput: wantsInput)
        guard (try? await worker.send(JSON.encode(frame))) != nil else { return nil }
        var backoff = PollBackoff(for: Self.answerTimeout)
        while self.attempt.state.withLock({
            $0.replay.descriptions[key] == nil && !$0.results.hasReturned && !$0.results.isOver
        }),
            (try? await backoff.wait()) == true
        {}
        return self.attempt.state.withLock { $0.replay.descriptions[key] }
    }

    private func input(of step: RunHistory.Step, in history: RunHistory) async -> JSONValue? {
        if let question = history.question(at: step.start.key) {
            return ["prompt": .string(question.prompt), "schema": question.shown.schema]
        }
        if let child = step.start.child { return try? await self.attempt.service.actors.start(ofRun: child)?.input }
        return history.recordedInput(of: step)
    }

    /// Those of the messages in a request to a model.
    private static func texts(in value: JSONValue) -> [JSONValue] {
        if value.string != nil { return [value] }
        let members = ["system", "instructions", "messages", "input", "content", "text"]
        return (value.array ?? members.compactMap { value[$0] }).flatMap(self.texts)
    }

    private static func excerpts(_ old: String?, _ new: String?) -> (String?, String?) {
        let same = zip((old ?? "").unicodeScalars, (new ?? "").unicodeScalars).prefix { $0 == $1 }.count
        let skipped = same > self.excerptLength - self.leadLength ? same - self.leadLength : 0
        func excerpt(_ text: String) -> String {
            let rest = String(String.UnicodeScalarView(text.unicodeScalars.dropFirst(skipped)))
            let kept = rest.clipped(to: self.excerptLength)
            return (skipped > 0 ? "..." : "") + kept + (kept.utf8.count < rest.utf8.count ? "..." : "")
        }
        return (old.map(excerpt), new.map(excerpt))
    }
}

extension RunHistory {
    func recordedInput(of step: Step) -> JSONValue? {
        if let message = step.start.message { return message.value }
        let record = step.end?.decodedRecord
        guard record?.input == nil, let packed = record?.arguments ?? record?.request else { return record?.input }
        let pool = RequestPool(self.steps.values.lazy.compactMap { $0.end?.decodedRecord })
        return pool.restore(packed) { _, _ in RequestPool.gap }
    }

    /// Guardrails apply when a step is read, which the engine cannot do.
    var showsValues: Bool {
        (self.steps.values.map(\.start) + self.earlier.map(\.start)).allSatisfy {
            $0.isUnrecorded != true && $0.guardrails == nil
        }
    }
}
