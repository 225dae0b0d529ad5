internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// Which call of a model each step of an attempt serves.
struct CallLinks: Sendable {
    private var byKey: [String: CallLink] = [:]
    /// The keys of the calls whose tools are marked `once`. A child's step does not say that by itself.
    var onceKeys: Set<String> = []
    /// For each call of a worker's tool: the accounts of its children that did not complete, by the keys of their steps.
    var accounts: [CallID: [String: String]] = [:]

    /// A replay does not reach the children inside a tool that has ended.
    mutating func noteAccounts(in history: RunHistory) {
        for (key, step) in history.steps where step.end?.error != nil {
            guard let link = step.start.call, link.isPart == true, let note = step.accountNote else { continue }
            self.accounts[link.id, default: [:]][key] = note
        }
    }

    /// Call it before the step with this key begins. The steps below that key serve the same call.
    mutating func add(_ link: CallLink, at key: String) { self.byKey[key] = link }

    func link(of start: StepStart) -> CallLink? {
        guard !self.byKey.isEmpty else { return nil }
        if let own = self.byKey[start.key] { return own }
        let outer = StepKey.outerKeys(of: start.key).compactMap { self.byKey[$0] }
        return outer.last.map { CallLink($0.id, isPart: true) }
    }
}

extension Attempt {
    /// Notes what a worker's frame says about its step.
    func note(_ link: CallLink?, at key: String) {
        guard let link, link.step.utf8.count <= WorkerFrame.keyBytesMax else { return }
        self.state.withLock { $0.calls.add(link, at: key) }
    }

    /// Adds the call that the step serves, and what a reader must know to show the step.
    func mark(_ start: inout StepStart) {
        self.observer.mark(&start)
        if start.facts == nil { start.facts = StepFacts() }
        let (link, isOnce) = self.state.withLock { [start] in
            ($0.calls.link(of: start), $0.calls.onceKeys.contains(start.key))
        }
        guard link != nil || isOnce else { return }
        start.call = link
        if isOnce, start.kind == .agent { start.markOnce() }
    }
}

extension SessionRun {
    /// The call under this key is an effect, also if a child executes it.
    package func noteOnce(at key: String) {
        self.attempt.state.withLock { state in
            state.calls.onceKeys.insert(key)
            state.mayHaveEffects = true
        }
    }
}
