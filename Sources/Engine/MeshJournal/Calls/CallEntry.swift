package import MeshAPI
package import MeshRuns

/// One tool call of a model, with the steps that have served it.
package struct CallEntry {
    package enum State: Sendable {
        case notBegun, awaitsApproval, rejected
        /// It has begun, or may have, and its outcome is not known.
        case unknown
        case done, failed, undone
    }

    package static let notExecuted = "Error: the call was not executed."
    package static let unknownOutcome =
        "Error: the call was stopped before its result was known. It may have taken effect."

    package let id: CallID
    package let request: ToolCall
    /// The step whose outcome is the call's result.
    package let main: RunHistory.Step?
    /// All of its steps, with its approval and the steps inside `main`.
    package let steps: [RunHistory.Step]
    private let isUndone: Bool
    /// A worker's own function executes it, and may have begun without being able to report that.
    private let isWorkers: Bool

    init(_ id: CallID, _ request: ToolCall, steps: [RunHistory.Step], undone: Set<String>, isWorkers: Bool) {
        self.id = id
        self.request = request
        self.main = steps.last { $0.start.call == CallLink(id) }
        self.steps = steps
        self.isUndone = steps.contains { undone.contains($0.start.key) }
        self.isWorkers = isWorkers
    }

    package var state: State { self.isUndone ? .undone : self.outcome }

    /// The state before any undo.
    package var outcome: State {
        guard let main = self.main else {
            guard let approval = self.approval else { return self.isWorkers ? .unknown : .notBegun }
            if approval.end == nil || approval.end?.error == .canceled { return .awaitsApproval }
            return approval.isConsent ? .notBegun : .rejected
        }
        guard let end = main.end, !main.wasStopped else { return .unknown }
        if self.mergeError != nil { return .failed }
        if let error = end.error {
            return (main.start.childCall == nil ? end.isInterrupted : error.hasCutChildShort) ? .unknown : .failed
        }
        return self.remoteTask.map { $0["state"] == "completed" } == false ? .unknown : .done
    }

    /// Whether it has begun, and is marked `once`, was approved or has written to the network. The steps inside it count.
    var isOwnEffect: Bool {
        self.steps.contains { $0.start.once == true || $0.isConsent && (self.main != nil || self.isWorkers) }
    }

    /// A replay of its tool would go on from a wait, or would meet a step that executes at most once.
    package var isGuardedInside: Bool {
        self.steps.contains { step in
            step.start.key != self.main?.start.key
                && (step.start.once == true || step.start.childCall != nil
                    || step.start.isWait == true && (step.end == nil || step.wasStopped))
        }
    }

    /// Like `isOwnEffect`, and the effects of its children count too.
    package var isEffect: Bool { self.isOwnEffect || self.steps.contains { $0.account?.isEmpty == false } }

    /// The node's question whether the call may execute.
    package var approval: RunHistory.Step? {
        self.steps.last {
            $0.start.kind == .question && $0.start.key.hasSuffix(StepKey.approvalSuffix) && $0.start.call?.id == self.id
        }
    }

    /// The result as far as the journal has it.
    package var result: String {
        guard let main = self.main else {
            if self.outcome == .rejected { return "Error: the call was not approved, and was not executed." }
            return self.outcome == .unknown ? Self.unknownOutcome : Self.notExecuted
        }
        if let error = self.mergeError { return "Error: \(error)" }
        guard let end = main.end, !main.wasStopped else {
            if main.hasWritten { return "Error: \(main.interruption)" }
            if main.end?.account?.isEmpty == true {
                return
                    "Error: \(main.start.name ?? "the agent") was stopped before it had begun any call that is marked "
                    + "'once' or was approved. Its other calls may have taken effect."
            }
            return main.accountNote.map { "Error: \($0) \(Self.unknownOutcome)" } ?? Self.unknownOutcome
        }
        if let error = end.error {
            let isChild = main.start.isWait == true && !main.start.isActorCall
            return "Error: \(isChild ? error.ofChild(with: main.accountNote) : error.warningOfEffect)"
        }
        guard let task = self.remoteTask else { return main.resultText }
        return task["state"] == "completed" ? task["text"]?.text ?? "" : Self.unknownOutcome
    }

    /// The files that the model gets with the result of one of the node's tools.
    package var files: [ChatFile]? {
        guard let main = self.main, main.start.kind == .tool, main.start.node == nil, let findings = main.end?.findings,
            let all = findings.attachments?.files
        else { return nil }
        let files = findings.workspace == nil ? all : all.shownImages
        return files.isEmpty ? nil : files
    }

    /// Adds what its children have done before they failed, and its network writes, unless the text has that already.
    package func addingAccounts(to text: String) -> String {
        let notes = self.steps.compactMap { $0.hasWritten ? $0.writes.note : $0.accountNote }.filter {
            !text.contains($0)
        }
        return ([text] + notes.map { "[\($0)]" }).joined(separator: "\n")
    }

    /// Its child has completed, but its files could not be merged. A merge that a cancel has stopped is made with the
    /// run's end.
    private var mergeError: AgentError? {
        guard let main = self.main, main.start.childCall != nil else { return nil }
        let error = self.steps.last { $0.start.key == main.start.key + StepKey.mergeSuffix }?.end?.error
        return error == .canceled ? nil : error
    }

    /// Another system's agent answers in the last of its steps.
    private var remoteTask: JSONValue? {
        guard let main = self.main, main.start.node == nil, main.start.kind == .tool,
            main.end?.result?.value["state"] != nil
        else { return nil }
        return (self.steps.last { $0.start.kind == .remoteAgent } ?? main).end?.result?.value ?? .null
    }
}

extension [ChatFile] {
    /// Of the files that a call has written to a workspace, those that its model sees.
    package var shownImages: [ChatFile] {
        let types = ["image/png", "image/jpeg", "image/gif", "image/webp"]
        return Array(self.filter { types.contains($0.mediaType) && $0.size <= ChatFile.shownBytesMax }.prefix(4))
    }
}

extension ChatFile {
    /// The size limit for an image of a workspace that the model gets.
    package static let shownBytesMax = 3 << 20
}

extension RunHistory.Step {
    /// It is a question that a person has answered with anything but a no.
    var isConsent: Bool {
        self.start.kind == .question && self.end?.result.map { $0.value["input"] != false } == true
    }

    /// A cancel has ended it, or its child.
    var wasStopped: Bool {
        self.end?.error == .canceled || self.end?.error == ChildCounts.cancelError(of: self.start.name ?? "")
    }

    /// The result of a step that has succeeded.
    var resultText: String {
        guard self.end?.isAbridged != true else { return "[The call has completed. Its result is too large to keep.]" }
        let value = self.end?.result?.value ?? .null
        // The Python SDK records a result as JSON text, and is the only one whose tool steps have no digest.
        guard self.start.node != nil, self.start.digest == nil, let json = value.string ?? value["typed"]?.string else {
            return value.text
        }
        return (try? JSON.decode(JSONValue.self, from: json.utf8))?.text ?? json
    }
}

extension AgentError {
    private static let effectWarning = "may have taken effect"

    /// A tool has got no answer to a request that may have arrived.
    package var hasUnknownOutcome: Bool { self.has(.toolTimeout) || self.details?["outcome"] == "unknown" }

    /// Marks the error of a tool whose request may have arrived.
    package func withUnknownOutcome(if isUnknown: Bool = true) -> AgentError {
        var error = self
        if isUnknown { error.details = .object((self.details?.object ?? [:]).merging(["outcome": "unknown"]) { $1 }) }
        return error
    }

    /// The child has ended with this error at any point of its work.
    var hasCutChildShort: Bool {
        [.timeout, .attemptsExhausted, .childCanceled, .outcomeUnknown].contains(where: self.has)
    }

    /// A child's error as the model gets it. The account comes first, since a list shows only the start of a result.
    package func ofChild(with account: String?) -> AgentError {
        guard let account else { return self.withUnknownOutcome(if: self.hasCutChildShort).warningOfEffect }
        var error = self
        error.message = "\(account) Error: \(self.message)"
        return error
    }

    /// The error with a warning for the model, if the call's outcome is unknown.
    package var warningOfEffect: AgentError {
        guard self.hasUnknownOutcome, !self.message.contains(Self.effectWarning) else { return self }
        var error = self
        error.message += " (the call \(Self.effectWarning))"
        return error
    }
}
