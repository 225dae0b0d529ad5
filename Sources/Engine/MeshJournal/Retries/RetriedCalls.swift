internal import MeshAPI
internal import MeshRuns

/// What a retry must keep of a model's calls, so that it repeats no effect unasked.
struct RetriedCalls {
    /// The keys of the answers that have led to more than plain tools which did not complete. Asked again, the model would
    /// know nothing of that. It could repeat an effect in other words, or get an approval that was meant for another call.
    private(set) var keptAnswers: Set<String> = []
    /// By the keys of their steps.
    private var effects: [String: CallEntry] = [:]
    private var answers: [String: [String]] = [:]

    init(_ history: RunHistory) {
        for round in CallRecord(history).rounds {
            for call in round.calls {
                let isAnswered = call.approval?.hasSucceeded == true
                if call.state == .done || call.isEffect || isAnswered || call.main?.start.isWait == true {
                    self.keptAnswers.insert(round.answer.start.key)
                }
                guard let key = call.main?.start.key else { continue }
                if call.isEffect { self.effects[key] = call }
                if key.hasPrefix(round.answer.start.key + "/") {
                    self.answers[round.answer.start.key, default: []].append(key)
                }
            }
        }
    }

    /// The keys of the answers that a retry asks for again, because nothing has come of them but these failed steps.
    ///
    /// A call that lacked a secret was never sent. That very call is due, and may have been approved.
    func answersToAskAgain(for failures: [RunHistory.Step]) -> Set<String> {
        let (unsent, others) = (
            failures.filter { $0.end?.error?.has(.secretUnavailable) == true },
            failures.filter { $0.end?.error?.has(.secretUnavailable) != true }
        )
        func answers(of steps: [RunHistory.Step]) -> [String] {
            steps.compactMap { step in
                step.start.call.flatMap { step.start.key.hasPrefix($0.step + "/") ? $0.step : nil }
            }
        }
        return Set(answers(of: others)).subtracting(self.keptAnswers).subtracting(answers(of: unsent))
    }

    /// Whether it is an answer of which nothing has come, and one of whose calls is among these.
    func wasAskedInVain(_ answer: RunHistory.Step, _ repeated: Set<String>) -> Bool {
        !self.keptAnswers.contains(answer.start.key)
            && self.answers[answer.start.key]?.contains(where: repeated.contains) == true
    }

    /// Whether the step executes a call that only a person's approval has allowed, or that nothing else guards.
    func isApproved(_ step: RunHistory.Step) -> Bool {
        guard let call = self.effects[step.start.key], step.start.once != true else { return false }
        return step.start.work == nil || !call.isGuardedInside
    }
}
