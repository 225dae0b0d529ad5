internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

extension RunRecord {
    /// Grows with every entry of the journal but those of attempts.
    package var progress: Int { self.journal.count - self.attempts }
}

// A retry is started on hold, gets its journal, and begins only when the earlier run hands over to it. So a retry that is
// interrupted leaves the earlier run as it was, and of two retries only one begins.
extension RunMachine {
    private static let holdTimeout: UInt64 = 600_000
    private static let returnedKey = "returned"
    private static let copiedKey = "copied"

    /// The turn's entry has the signals that it must receive again.
    mutating func hold(for fork: RunFork) {
        var fork = fork
        if let packs = fork.packs.take(), let store = self.record.workspace?.store {
            self.turn.hold(packs, in: store, as: self.turn.runID)
        }
        self.record.copiedCode = fork.code
        self.record.history = fork.history
        self.record.isAside = fork.isAside
        self.record.open?.phase = .held(fork)
        for child in fork.children { self.record.open?.waits.byKey[child.step] = .child(child.new) }
        self.turn.state[Self.returnedKey] = self.turn.entries.first
        self.turn.setTimer("hold", after: Self.holdTimeout, RunActor.Command.discard)
    }

    mutating func copyEntries(from index: Int) throws(MeshError) {
        guard self.record.open?.hold != nil, self.record.journal.count == index else { return }
        for line in self.turn.entries {
            guard let entry = try? JSON.decode(JournalEntry.self, from: line) else {
                throw MeshError(.invalidArgument, "a copied entry cannot be read", accepted: .yes)
            }
            self.append(entry)
            self.countCopiedChild(in: entry)
        }
    }

    /// The state has the keys of the copied children whose ends have not come yet.
    private mutating func countCopiedChild(in entry: JournalEntry) {
        var open = (try? self.turn.load(Self.copiedKey, as: [String].self)) ?? []
        switch entry {
        case .began(let start) where start.kind == .agent && start.isWait == true:
            guard self.record.open?.waits.byKey[start.key] == nil else { return }
            open.append(start.key)
        case .ended(let end) where open.contains(end.key):
            open.removeAll { $0 == end.key }
            self.record.summary?.countChild(endingWith: end.error, hasRun: true)
        default: return
        }
        self.turn.state[Self.copiedKey] = open.isEmpty || self.record.summary == nil ? nil : JSON.encode(open)
    }

    /// A run that is still open ends as canceled. Its steps are not undone, since the retry has them.
    mutating func handOver(to retry: String, progress: Int) {
        guard self.record.lineage?.next != retry else { return }
        guard self.record.lineage?.next == nil, self.record.progress == progress, self.record.open?.claim == nil,
            self.record.open?.stop == nil, self.record.open?.closing == nil
        else {
            self.turn.tell(SystemPath.run(retry), RunActor.Command.discard)
            return self.turn.reply(false)
        }
        self.setNext(retry)
        // A run that has ended has called back already, and has none.
        if let callbacks = self.takeCallbacks() {
            self.turn.tell(SystemPath.run(retry), RunActor.Command.adopt(callbacks))
        }
        if let open = self.record.open, open.gates.admitted > 0, let session = open.gates.all.first, session.isSession,
            let path = session.actor
        {
            // The retry goes before the messages that came after this run. It lies in this run's partition, so it
            // gets `takeOver` before the gate can admit it.
            self.turn.tell(path, GateActor.Command.enter(run: retry, capacity: 1, returns: true))
        }
        self.finish(RunEnd(status: .canceled))
        let signals = self.takeSignals()
        self.turn.tell(SystemPath.run(retry), RunActor.Command.takeOver, entries: signals)
    }

    mutating func takeOver() {
        guard let fork = self.record.open?.hold else { return }
        self.record.open?.phase = .gated
        self.turn.cancelTimer("hold")
        // These are retried when the function reaches them, and are counted then.
        let deferred = (try? self.turn.load(Self.copiedKey, as: [String].self))?.count ?? 0
        self.record.summary?.children?.forgetStarts(deferred)
        self.turn.state[Self.copiedKey] = nil
        for child in fork.children {
            self.turn.tell(
                SystemPath.run(child.old), RunActor.Command.handOver(to: child.new, progress: child.progress))
        }
        if self.record.undo == .only {
            self.borrowSession()
            self.startUndo(endingAs: RunEnd(status: .completed))
        }
        self.open()
        self.adoptSignals(self.turn.state[Self.returnedKey])
        self.turn.state[Self.returnedKey] = nil
        if let stop = self.record.open?.stop { self.finish(stop) }
    }

    mutating func discard() throws(MeshError) {
        guard let fork = self.record.open?.hold else { return }
        for child in fork.children { self.turn.tell(SystemPath.run(child.new), RunActor.Command.discard) }
        // Only a parent that was retried with it waits for this run. An earlier parent still waits for the earlier run.
        if let parent = self.record.parent, self.record.lineage?.origin == nil {
            let error = AgentError(.conflict, "the run of \(self.record.agent) was retried by someone else meanwhile")
            self.tellParent(.waitEnded(StepEnd(key: parent.step, error: error)))
        }
        self.turn.cancelTimer("hold")
        self.record.open = nil
        try self.delete()
    }

    /// Just before the run finishes.
    mutating func continueAsNew(_ request: RunRequest) {
        guard let open = self.record.open else { return }
        let run = self.turn.runID
        let next = self.host.placement.id(like: self.record.child(at: "", of: run), beside: self.turn.path)
        var request = request
        request.lineage = Lineage(origin: self.record.lineage?.origin ?? run, continuedFrom: run)
        request.lineage?.identity = digest(self.record.identity(of: run), "next")
        request.lineage?.undoable = open.hasUndo || !open.unsettled.keys.isEmpty ? run : self.record.lineage?.undoable
        if self.record.parent != nil { request.undo = request.undo ?? self.record.undo }
        request.parent = self.record.parent
        request.actor = self.record.actor
        request.callbacks = self.takeCallbacks()
        request.watchers = open.watchers
        request.keyMarker = self.record.keyMarker
        request.budget = open.costs.budget
        request.spent = open.costs.spent
        request.usage = open.costs.usage
        request.begun = self.record.summary?.begun
        if request.parent != nil, let due = open.timeout?.due { request.timeout = due - min(due, self.turn.now) }
        if request.parent != nil, let clock = open.clock { request.ownTimeout = clock.left(at: self.turn.now) }
        self.setNext(next)
        let signals = self.takeSignals()
        self.turn.tell(SystemPath.run(next), RunActor.Command.start(request), entries: signals)
    }

    mutating func setNext(_ run: String) {
        var lineage = self.record.lineage ?? Lineage()
        (lineage.next, lineage.isOpen) = (run, lineage.origin == nil ? true : nil)
        self.record.lineage = lineage
    }

    mutating func tellOrigin(isOpen: Bool) {
        guard let origin = self.record.lineage?.origin else { return }
        self.turn.tell(SystemPath.run(origin), RunActor.Command.succeeded(by: self.turn.runID, isOpen: isOpen))
    }

    mutating func succeeded(by run: String, isOpen: Bool) {
        // An idempotency key may have created another run with this id.
        guard self.record.lineage?.next != nil else { return }
        // A successor reports again when it ends, and when its questions change. Only a start's webhook follows a retry.
        if self.record.lineage?.latest == run {
            self.notifyWebhooks(
                formats: self.record.continuation == nil ? RunWebhook.formatsFollowingRetries : nil)
        }
        self.record.lineage?.latest = run
        self.record.lineage?.isOpen = isOpen ? true : nil
        guard !isOpen else { return self.turn.cancelTimer("expiry") }
        self.turn.setTimer("expiry", after: self.record.retention, RunActor.Command.expired)
    }
}
