internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// Which call of a model each step of an attempt serves.
struct CallLinks: Sendable {
    private var byKey: [String: CallLink] = [:]
    /// The keys of the calls whose tools are marked `once`. A child's step does not say that by itself.
    private(set) var onceKeys: Set<String> = []
    /// For each call of a worker's tool: the accounts of its children that did not complete, by the keys of their steps.
    private(set) var accounts: [CallID: [String: String]] = [:]
    /// The keys of the worker's frames inside which the node takes steps of its own.
    private(set) var lentKeys: Set<String> = []

    /// A replay does not reach the children inside a tool that has ended.
    mutating func noteAccounts(in history: RunHistory) {
        for (key, step) in history.steps where step.end?.error != nil {
            guard let link = step.start.call, link.isPart == true, let note = step.accountNote else { continue }
            self.accounts[link.id, default: [:]][key] = note
        }
    }

    /// Call it before the step with this key begins. The steps below that key serve the same call.
    mutating func add(_ link: CallLink, at key: String) { self.byKey[key] = link }

    mutating func noteOnce(at key: String) { self.onceKeys.insert(key) }
    mutating func lend(_ key: String) { self.lentKeys.insert(key) }

    func isInsideLentFrame(_ key: String) -> Bool {
        !self.lentKeys.isEmpty && !self.lentKeys.isDisjoint(with: StepKey.outerKeys(of: key))
    }

    /// Returns true if the failed child's step is the call itself. The account of a part is kept for the tool's result.
    mutating func noteFailure(ofChildAt start: StepStart, account: String?) -> Bool {
        guard let link = self.link(of: start) else { return self.lentKeys.contains(start.key) }
        if link.isPart == true, let account { self.accounts[link.id, default: [:]][start.key] = account }
        return link.isPart != true
    }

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
        self.calls.withLock { $0.add(link, at: key) }
    }

    /// Adds the call that the step serves, and what a reader must know to show the step.
    func mark(_ start: inout StepStart) {
        self.observer.mark(&start)
        if start.facts == nil { start.facts = StepFacts() }
        let (link, isOnce) = self.calls.withLock { [start] in ($0.link(of: start), $0.onceKeys.contains(start.key)) }
        guard link != nil || isOnce else { return }
        start.call = link
        if isOnce, start.kind == .agent { start.markOnce() }
    }
}

extension SessionRun {
    /// The call under this key is an effect, also if a child executes it.
    package func noteOnce(at key: String) {
        self.attempt.notePossibleEffect()
        self.attempt.calls.withLock { $0.noteOnce(at: key) }
    }
}
