package import MeshAPI
package import MeshRuns

/// One row of a retry's table: a step of an earlier run, or a person's settlement. A stored format, like `JournalEntry`.
package struct EarlierStep: Codable, Sendable {
    package enum Outcome: String, Codable, Sendable {
        case completed
        /// It is known that it did not complete. A child is resumed.
        case failed
        case unknown
        case undone
        /// Another row stands for the step. This one only keeps its slot from being used again.
        case retired
    }

    package enum Trait: String, Codable, Sendable {
        /// The function gets the recorded end, and the step does not execute.
        case keepsEnd
        /// A step of its name with another input could be this one.
        case effect
        case once
        /// Its key still identifies it.
        case inPlace
        /// It is a failure that stands if the retry does not reach an effect that may have been its fallback.
        case mayStand
        /// It was a copy that the function did not reach.
        case missed
        /// Something else accounts for its effect, so it is neither a doubt nor a loss.
        case answered
        /// It is a child that has asked a model.
        case draws
        case settled
    }

    /// A longer input is shown as the start of its text.
    private static let inputBytesMax = 2 << 10

    /// Of its first try.
    @Boxed package var start: StepStart
    /// Of its last try.
    @Boxed package var end: StepEnd? = nil
    package var outcome: Outcome
    var traits: Set<Trait> = []
    @Boxed package var question: Question? = nil
    /// As far as it was recorded, for a person who settles a doubt.
    package var input: JSONValue?
    /// Only of a settlement for a descendant: the slots of the children that lead to it.
    package var path: [String]?
    /// Not stored: the index of the entry that has `end`.
    var position: Int?

    private enum CodingKeys: String, CodingKey { case start, end, outcome, traits, question, input, path }

    package var slot: String { self.start.effect }
    /// Without the facts that wait for the version gate, a retry is known to repeat or to lose an effect of it.
    package var needsCurrentFormats: Bool {
        let facts = self.start.facts
        return self.outcome == .unknown && facts?.mayBeUndone == true || facts?.requests?.since != nil
    }
    package var isProvisional: Bool { self.start.facts?.isProvisional == true }

    /// In the form that reads its values again.
    package var step: RunHistory.Step {
        var start = self.start
        start.key = self.end?.key ?? start.key
        return RunHistory.Step(start: start, index: self.position ?? 0, end: self.end, position: self.position)
    }

    package func has(_ trait: Trait) -> Bool { self.traits.contains(trait) }

    mutating func set(_ trait: Trait, _ isSet: Bool = true) {
        if isSet { self.traits.insert(trait) } else { self.traits.remove(trait) }
    }

    package static func shown(_ input: JSONValue) -> JSONValue {
        let text = input.json
        return text.utf8.count <= Self.inputBytesMax ? input : .string(text.clipped(to: Self.inputBytesMax / 4) + "...")
    }
}

extension EarlierStep {
    /// The row keeps its end only if it is a `once` step or a child with an effect.
    init(_ step: TriedStep, in run: RunHistory) {
        self.init(start: step.first.start, end: step.last.end, outcome: step.outcome)
        self.start.childCall?.earlierRun = step.last.calledRun
        self.start.childCall?.run = nil
        self.start.facts = self.start.facts ?? StepFacts()
        step.noteEffects(in: &self.start)
        self.start.facts?.requests = step.last.requests(in: run)
        self.start.ranOn = step.last.node
        self.question = self.start.kind == .question ? run.question(at: self.start.key) : nil
        self.input = (step.last.end?.decodedRecord?.input ?? step.start.message?.value).map(Self.shown)
        self.position = step.last.position
        self.set(.effect, step.hasEffect)
        self.set(.once, step.isOnce)
        self.set(.draws, self.start.kind == .agent && self.end?.usage?.tokensOut ?? 0 > 0)
        self.set(
            .keepsEnd, self.outcome == .completed && (step.isOnce || self.start.kind == .agent && self.has(.effect)))
    }
}

/// A step with all of its tries, and the pauses between them.
package struct TriedStep {
    private(set) var steps: [RunHistory.Step]
    /// The indexes of the first and the last try in `steps`.
    private var tries = (first: 0, last: 0)

    /// In the order of their first tries.
    package static func all(of steps: [RunHistory.Step]) -> [TriedStep] {
        var all: [TriedStep] = []
        var places: [String: Int] = [:]
        for step in steps {
            guard let place = places[step.start.firstKey] else {
                places[step.start.firstKey] = all.count
                all.append(TriedStep(steps: [step]))
                continue
            }
            if step.start.kind != .sleep { all[place].tries.last = all[place].steps.count }
            all[place].steps.append(step)
        }
        return all
    }

    var first: RunHistory.Step { self.steps[self.tries.first] }
    package var last: RunHistory.Step { self.steps[self.tries.last] }
    var key: String { self.first.start.key }
    var start: StepStart { self.first.start }
    var hasSucceeded: Bool { self.last.hasSucceeded }

    /// A child that is marked `once` may have had its effect outside its steps. Any other is resumed.
    var isOnce: Bool { self.start.once == true || self.start.facts?.isApproved == true }

    var outcome: EarlierStep.Outcome {
        guard !self.hasSucceeded else { return .completed }
        guard self.start.childCall == nil else {
            let isCutShort = self.last.end?.error.map { $0 == .canceled || $0.hasCutChildShort } ?? true
            return self.isOnce && isCutShort ? .unknown : .failed
        }
        return self.steps.contains { $0.start.kind != .sleep && $0.end?.isInterrupted ?? true } ? .unknown : .failed
    }

    /// Whether it may have taken effect, in this run or in an earlier one.
    package var hasEffect: Bool {
        guard self.start.mayTakeEffect else { return false }
        guard self.start.facts?.hadEffect != true else { return true }
        let isMarked = self.last.end?.hasEffect == true
        guard self.start.childCall != nil else {
            return self.outcome == .unknown || self.hasSucceeded && (self.isOnce || isMarked)
        }
        // A child that has ended without its attempt has an account that says that nothing is known.
        let isUnknown = self.last.account != nil && !self.hasSucceeded && self.last.end?.account == nil
        return isMarked || isUnknown || self.last.account?.isEmpty == false || self.isOnce && self.outcome != .failed
    }

    /// Gives a row or a copy what the next execution must know of this one.
    func noteEffects(in start: inout StepStart) {
        start.facts?.hadEffect = self.hasEffect ? true : nil
        start.facts?.outline = self.last.end?.outline
    }

    mutating func change(_ change: (inout RunHistory.Step) -> Void) {
        for index in self.steps.indices { change(&self.steps[index]) }
    }
}

extension RunHistory.Step {
    package var hasSucceeded: Bool { self.end != nil && self.end?.error == nil }
    /// The run that executed this call of an agent. For a copied step, that is the child of an earlier run.
    package var calledRun: String? { self.start.child ?? self.start.earlierChild }
    /// It has completed, and is not one that an SDK adds to a function's steps.
    package var isDiscardable: Bool {
        self.hasSucceeded && self.start.kind != .timeout && !self.start.key.hasSuffix("~wait")
    }
    /// It was in the journal before the run began.
    package var isCopied: Bool { self.attempt == nil && self.start.copy != nil }
}
