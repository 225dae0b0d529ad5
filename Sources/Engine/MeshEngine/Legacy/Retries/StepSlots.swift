internal import MeshAPI
internal import MeshRuns

/// Gives a retry's step the slot of the earlier step with its name and input, and never the slot of another input.
struct StepSlots: Sendable {
    /// Decides whether a step may take the slot of an equal step in another task.
    enum Nature {
        case plain
        case once
        /// The call of a child that gets neither a session nor variables, which its digest would not cover.
        case callByInput
    }

    struct Choice {
        var slot: String?
        /// The step is new: a copy under its key gives way, and it takes the recorded end of its slot, if there is one.
        var isNew = false
        var warning: String?
        var stall: RunStall?
        /// The warning is about all steps of this name.
        var isDoubtful = false
    }

    /// The earlier slots by name and digest, and by name and item.
    private var byInput: [[String]: [String]] = [:]
    private var earlier: [String: EarlierSteps.Step] = [:]
    private(set) var taken: Set<String> = []
    private var byKey: [String: String] = [:]
    /// The names of which a step has changed its place. A further unknown input is then another item, not a changed one.
    private var moved: Set<String> = []
    private let distinct: Set<String>
    private let steps: EarlierSteps

    /// Steps that were not found again, and whose items may therefore have got other keys.
    var missed: [String] {
        self.steps.unkept.filter { self.steps.pools?[$0.name]?.isShuffled == true && !self.taken.contains($0.slot) }
            .map(\.slot)
    }

    init(_ steps: EarlierSteps, in history: RunHistory) {
        self.distinct = Set(steps.distinct)
        self.steps = steps
        let spares = history.spares.values.sorted { $0.index < $1.index }.compactMap { EarlierSteps.Step($0.start) }
        for step in spares + steps.unkept where self.earlier[step.slot] == nil {
            self.earlier[step.slot] = step
            for case let input? in [step.digest, step.item] where input != WorkerFrame.anyDigest {
                self.byInput[[step.name, input], default: []].append(step.slot)
            }
        }
        for step in history.steps.values {
            self.byKey[step.start.key] = step.start.slot
            if !step.isSpare { self.taken.insert(step.start.effect) }
        }
    }

    mutating func choose(for start: StepStart, _ nature: Nature, in history: RunHistory) -> Choice {
        let key = start.of ?? start.key
        let known = history.steps[start.key]
        if start.kind == .undo {
            let prefix = WorkerFrame.undoPrefix
            return Choice(slot: self.byKey[String(key.trimmingPrefix(prefix))].map { prefix + $0 })
        }
        guard let step = EarlierSteps.Step(start), start.of == nil else {
            let slot = self.byKey[key]
            return Choice(slot: slot, isNew: known?.isSpare == true && known?.start.effect != slot ?? key)
        }
        var choice = Choice(slot: known?.start.slot)
        if known?.isSpare != false, history.record.open?.undoing == nil {
            choice = self.recognize(step, in: history, or: self.place(step, of: start, nature, in: history))
        }
        if let slot = choice.slot, !(slot + "@").hasPrefix(key + "@"), known?.attempt != nil || choice.isNew {
            self.moved.insert(step.name)
        }
        self.byKey[key] = choice.slot
        self.taken.insert(choice.slot ?? key)
        return choice
    }

    private static func seed(of run: RunHistory) -> String { run.record.lineage?.seed ?? String(run.id.prefix(8)) }

    /// Corrects the choice by digest for a step whose item is hidden, as in a closure.
    private func recognize(_ step: EarlierSteps.Step, in history: RunHistory, or plain: Choice) -> Choice {
        let slot = history.steps[step.slot]?.start.effect ?? step.slot
        let pool = self.steps.pools?[step.name]
        let own = self.taken.contains(slot) ? nil : self.earlier[slot]
        let isShuffled = pool?.isShuffled == true || !self.moved.isEmpty
        guard pool != nil || step.item != nil && (isShuffled || step.item?.first == "#" && own == nil),
            pool?.hasUniqueDigests != true || step.digest == WorkerFrame.anyDigest
        else { return plain }
        if pool?.isBlind != true {
            // The digest also covers an argument that tasks share and change.
            if let own, pool != nil, own.item == step.item, own.digest != step.digest,
                isShuffled || [own.digest, step.digest].contains(WorkerFrame.anyDigest)
            {
                return Choice(slot: slot, isNew: true)
            }
            if let own, own.item == step.item || pool == nil && plain.slot != own.slot { return plain }
            if let twin = self.byInput[[step.name, step.item ?? ""]]?.first(where: { !self.taken.contains($0) }) {
                return Choice(slot: twin, isNew: true)
            }
            // An item that was found in another task shows that the hashes are stable, so this is a new one.
            if own == nil || self.moved.contains(step.name) {
                return plain.slot == nil ? plain : Choice(slot: "\(step.slot)@\(Self.seed(of: history))", isNew: true)
            }
        } else if !isShuffled {
            // The tasks of a Swift task group share a branch, so only a second kind of step hints at another order.
            let isInGroup =
                step.item == "" && history.spares[slot]?.start.isBeside == true && !slot.contains("/")
                && self.steps.pools?.count != 1
            // Looping tasks may also start a task for each item.
            guard isInGroup || slot.split(separator: "/").count > 2 else { return plain }
        }
        var choice = Choice(slot: plain.slot, isNew: plain.isNew, isDoubtful: true)
        let name = step.name.trimmingPrefix("step ").split(separator: " ").joined(separator: " ")
        let doubt = "the retry cannot tell whether the steps '\(name)' have the same items as before"
        let fix = "pass each item as an argument of its step, or as the input of a child"
        if isShuffled, self.steps.acceptsDoubt != true {
            choice.stall = RunStall(
                at: nil, "\(doubt). If each task has fixed items, retry with --accept-changes. For new runs, \(fix)")
        }
        choice.warning = plain.warning ?? "\(doubt), and matched them by position; \(fix)"
        return choice
    }

    private func place(_ step: EarlierSteps.Step, of start: StepStart, _ nature: Nature, in history: RunHistory)
        -> Choice
    {
        let key = start.key
        let copy = history.steps[start.key]?.start
        let own = copy?.effect ?? key
        let same = ([step.digest] + start.earlierDigests).flatMap { self.byInput[[step.name, $0]] ?? [] }.lazy
            .filter { !self.taken.contains($0) }
        let isAny = self.earlier[own].map { [$0.digest, step.digest].contains(WorkerFrame.anyDigest) } == true
        if same.contains(own) || isAny && !self.taken.contains(own) { return Choice(slot: own, isNew: copy == nil) }
        if self.distinct.contains(step.name), let slot = same.first { return Choice(slot: slot, isNew: true) }
        guard self.earlier[own] != nil || self.taken.contains(own) else {
            let twin = self.byInput[[step.name, step.digest]]?.count == 1 ? same.first : nil
            // Another task has taken over the item, or the task has another number than before.
            if let twin, nature != .plain, step.item == nil, self.earlier[twin]?.item == nil,
                history.spares[twin]?.start.copy != .loose, [twin, key].allSatisfy({ $0.contains("/") }),
                StepKey.branch(of: twin) != StepKey.branch(of: key)
            {
                return Choice(slot: twin, isNew: true)
            }
            return Choice(
                warning: twin.map { "step \(key) has the input of the earlier step \($0), but its own idempotency key" }
            )
        }
        var choice = Choice(slot: "\(key)@\(Self.seed(of: history))", isNew: true)
        guard !self.taken.contains(own), !self.moved.contains(step.name) else { return choice }
        // It may be the same item with a changed input.
        if copy?.copy == .loose || copy?.digest?.split(separator: ".").first == step.digest.split(separator: ".").first
            || nature == .once && history.record.lineage?.hasBegun(copy ?? start) == true
        {
            return Choice(slot: own)
        }
        choice.warning = "step \(key) executes again with another input, and so with a new idempotency key"
        return choice
    }
}

extension RunHistory.Step {
    /// A retry has copied it, and the function need not ask for it under its key.
    var isSpare: Bool { self.start.copy == .optional || self.start.copy == .loose }
}
