internal import MeshAPI
package import MeshRuns
internal import MeshWorkers

/// How the step that a function asks for compares with the one that the journal has under its key.
package enum StepMatch {
    private static let quotedLengthMax = 120

    /// With a warning if it differs in a way that does not stall the run.
    case same(warning: String?)
    /// The recorded step gives way, and the step is executed anew.
    case replaces
    case differs(RunStall)

    /// - Parameter check: nil for an agent in the daemon. Its definition cannot change, but a release may reword its prompts.
    package init(
        _ start: StepStart, prompt: String?, with known: RunHistory.Step, in history: RunHistory, check: ReplayCheck?
    ) {
        let old = known.start
        let key = start.key
        let isChanged = check?.isChanged == true
        // Changes were accepted for the code that took the retry over, and not for later code.
        let isAccepted = old.copy == .loose && (history.record.copiedCode != nil || !isChanged)
        let asked =
            check == nil || prompt == nil ? nil : history.question(at: key).map { Secrets.redactor.redact($0.prompt) }
        var reason: String?
        if old.kind != start.kind || check != nil && old.name != start.name {
            reason = "step \(key) was recorded as \(Self.title(old)), and is now \(Self.title(start))"
        } else if let prompt, let asked, asked != prompt {
            reason = "step \(key) asked \(Self.quoted(asked)), and now asks \(Self.quoted(prompt))"
        } else if !Self.agree(old.digest, start.digest, isChanged: isChanged), !isAccepted || prompt != nil {
            reason = "step \(key) was recorded with a different input"
        } else if start.needsExactInput, !isChanged, old.copy == nil, Self.hasOtherData(start, than: old) {
            reason = "step \(key) was recorded with other data, since the replay has run its tasks in another order"
        }
        guard let reason else {
            var warning: String?
            if old.digest != start.digest, old.digest.map({ start.digest?.hasPrefix($0 + ".") }) != true {
                // The exception is a recorded digest without a second part.
                warning =
                    "a replay gave step \(key) a different input, and got the recorded result"
                    + (isAccepted ? ", since the retry accepts changes" : "; read the clock and make ids inside a step")
            }
            self = .same(warning: warning)
            return
        }
        // A retry asks a question again that quotes another time.
        let isRetimed =
            old.copy != nil && asked != prompt && asked.map(Self.withoutTimes) == prompt.map(Self.withoutTimes)
        let givesWay = old.copy == .optional || (isAccepted || isRetimed) && prompt != nil && old.kind == start.kind
        var stall = RunStall(at: key, reason)
        stall.differing = start
        if let prompt { stall.differing?.input = ["prompt": .string(prompt), "schema": start.input ?? [:]] }
        self = givesWay ? .replaces : .differs(stall)
    }

    /// A digest may have a second part, which covers values that unchanged code need not repeat, such as the time.
    package static func agree(_ old: String?, _ new: String?, isChanged: Bool) -> Bool {
        guard old != new, old != WorkerFrame.anyDigest, new != WorkerFrame.anyDigest else { return true }
        guard let old = old?.split(separator: "."), let new = new?.split(separator: ".") else { return false }
        return old.first == new.first && (!isChanged || old.count != new.count)
    }

    /// Covers what a replay in the recorded order need not repeat: a digest's second part, and captured values.
    private static func hasOtherData(_ start: StepStart, than old: StepStart) -> Bool {
        if old.digest == WorkerFrame.anyDigest || start.digest == WorkerFrame.anyDigest { return false }
        if let item = start.item, let recorded = old.item, item != recorded { return true }
        return !Self.agree(old.digest, start.digest, isChanged: true)
    }

    /// Without what a retry reads anew from the clock: a word with a date, a time of day or a timestamp.
    private static func withoutTimes(_ prompt: String) -> [Substring] {
        prompt.split(whereSeparator: \.isWhitespace).map { word in
            let shape = String(word.map { $0.isASCII && $0.isNumber ? "0" : $0 })
            return ["0:00", "0000-00-00", "0/00/00", "0/0/00", "0000000000.0"].contains(where: shape.contains)
                ? "" : word
        }
    }

    private static func title(_ step: StepStart) -> String { step.kind.rawValue + (step.name.map { " '\($0)'" } ?? "") }

    private static func quoted(_ prompt: String) -> String {
        let isLong = prompt.count > Self.quotedLengthMax
        return JSONValue.string(isLong ? prompt.prefix(Self.quotedLengthMax) + "..." : prompt).json
    }
}

extension StepStart {
    /// What a worker sends is cut to these lengths.
    private static let lengthsMax = (kind: 64, name: 128, digest: 64)

    package init(_ step: StepIdentity) {
        self.init(key: step.key, kind: step.kind, name: step.name, digest: step.inputDigest)
        self.input = step.input
    }

    package init(_ frame: WorkerFrame.Step, key: String, node: String) {
        var work = Work(node: node)
        work.streamsValues = frame.values == true
        work.firstTry = frame.of.map { String($0.prefix(WorkerFrame.keyBytesMax)) }
        work.hasUndo = frame.undo == true
        self.init(
            key: key, kind: frame.kind.map { StepKind(String($0.prefix(Self.lengthsMax.kind))) } ?? .step,
            name: frame.name.map { String($0.prefix(Self.lengthsMax.name)) },
            digest: frame.digest.map { String($0.prefix(Self.lengthsMax.digest)) }, action: .worker(work))
        self.earlierDigests = frame.earlier ?? []
        self.needsExactInput = frame.verify == true
    }

    package init(_ frame: WorkerFrame.Chat, key: String) {
        self.init(key: key, kind: .model, digest: frame.digest.map { String($0.prefix(Self.lengthsMax.digest)) })
        self.earlierDigests = frame.earlier ?? []
        self.input = .array(frame.messages)
    }
}

extension ReplayCheck {
    /// Why the run must not end as the worker says.
    package func stall(atEnd error: FrameFailure?) -> RunStall? {
        if self.isChanged, let error, error.error.has(.invalidInput), !self.hasMatched {
            return RunStall(at: nil, "its input no longer fits: \(error.message.prefix(400))")
        }
        guard var stall = self.stall(at: nil) else { return nil }
        if let error { stall.reason += ", with the error: \(error.message.prefix(400))" }
        return stall
    }
}
