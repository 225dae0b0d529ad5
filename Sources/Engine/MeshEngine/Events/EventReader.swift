internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

/// Turns the journals and live chunks of a run and its children into one ordered stream of events.
///
/// One loop owns all state. It starts fetches, each of which waits for news from one source, and applies their results
/// one at a time. A slow consumer delays only the next fetches.
struct EventReader {
    /// The pauses before another fetch of a run that was not found, and of chunks whose node did not answer.
    private static let missingRunPause = Duration.milliseconds(50)
    private static let failedFetchPause = Duration.milliseconds(200)

    struct Run {
        /// The entries whose events were delivered. Nil until the run is found.
        var history: RunHistory?
        /// The entries that were fetched and not yet applied.
        var pending: ArraySlice<JournalEntry> = []
        var parent: String?
        var isFetching = false
        /// Fetches in a row that did not find it, since its parent's journal last grew. It has not started yet, or was deleted.
        var misses = 0
        var wasMissed = false
        /// The journal indexes of the steps whose live items are being fetched, and of those that have no more.
        var fetchingSteps: Set<Int> = []
        var drainedSteps: Set<Int> = []
        let watch: RunWatch

        var isDone: Bool { self.history?.end != nil }
        /// The first miss may be from a fetch that began before the run did.
        var isMissing: Bool { self.misses >= 2 }
    }

    enum Fetched: Sendable {
        indirect case journal(run: String, (record: RunRecord, entries: [JournalEntry])?)
        /// Nil if the node did not answer.
        case live(run: String, step: RunHistory.Step, from: Int, LiveStep.Page?)
    }

    let service: AgentService
    let root: String
    var cursor: EventCursor
    var runs: [String: Run] = [:]
    /// Made by the last `apply`, and not yet delivered.
    var events: [RunEvent] = []

    /// Delivers batches of events until the run has ended. A batch is empty when nothing has happened for a while.
    mutating func read(_ deliver: ([RunEvent]) async throws -> Void) async throws {
        self.watchRoot()
        try await withThrowingTaskGroup(of: Fetched.self) { group in
            defer { group.cancelAll() }
            while self.isOpen() {
                for fetch in self.nextFetches() { group.addTask { try await fetch() } }
                guard let fetched = try await group.next() else { return }
                try self.apply(fetched)
                try await deliver(self.events)
                self.events.removeAll(keepingCapacity: true)
            }
        }
    }

    // Inlined, the temporaries of the following functions would stay in a frame while a stream is open.

    /// The run that continues the one that was read.
    @inline(never)
    func successor() async throws -> String? {
        guard let run = self.runs[self.root]?.history else { return nil }
        return try await self.service.continuations.successor(of: run)
    }

    @inline(never)
    private mutating func watchRoot() { self.runs[self.root] = Run(watch: self.service.watch(self.root)) }

    @inline(never)
    private func isOpen() -> Bool { self.runs[self.root]?.isDone == false }

    @inline(never)
    private mutating func nextFetches() -> [@Sendable () async throws -> Fetched] {
        var fetches: [@Sendable () async throws -> Fetched] = []
        for (id, run) in self.runs where !run.isDone {
            if !run.isFetching, run.pending.isEmpty {
                self.runs[id]?.isFetching = true
                fetches.append { [watch = run.watch, index = run.history?.count ?? 0, isMissing = run.wasMissed] in
                    try await isMissing ? Task.sleep(for: Self.missingRunPause) : watch.wait()
                    return try await Self.fetch(journalOf: id, from: index, watch)
                }
            }
            for step in run.history?.openSteps.compactMap({ run.history?.steps[$0] }) ?? []
            where step.start.isWait != true && !run.drainedSteps.contains(step.index) {
                guard self.runs[id]?.fetchingSteps.insert(step.index).inserted == true else { continue }
                fetches.append {
                    [mesh = self.service.actors.mesh, from = self.cursor[id].steps[step.index]?.item ?? 0] in
                    .live(run: id, step: step, from: from, try await Self.fetch(step, of: id, from: from, mesh))
                }
            }
        }
        return fetches
    }

    @inline(never)
    private static func fetch(journalOf id: String, from index: Int, _ watch: RunWatch) async throws -> Fetched {
        .journal(run: id, try await watch.read(from: index))
    }

    private static func fetch(
        _ step: RunHistory.Step, of run: String, from position: Int, _ mesh: any MeshClient
    ) async throws -> LiveStep.Page? {
        guard let attempt = step.attempt, let node = NodeID(attempt.host) else { return nil }
        let name = RunService.name(ofStep: step.start.key, attempt: attempt.number, run: run)
        do {
            let body = try await mesh.request(
                JSON.encode(RunService.Request(step: name, from: position)), of: RunService.name, on: node,
                timeout: LiveStep.pollPeriod * 2)
            return try JSON.decode(from: body)
        } catch {
            try await Task.sleep(for: Self.failedFetchPause)
            return nil
        }
    }

    @inline(never)
    private mutating func apply(_ fetched: Fetched) throws {
        switch fetched {
        case .journal(let id, let page):
            guard page != nil || id != self.root else { throw MeshError.noRun(id) }
            guard var run = self.runs.removeValue(forKey: id) else { return }
            run.isFetching = false
            run.wasMissed = page == nil
            run.misses = page == nil ? run.misses + 1 : 0
            if page?.entries.isEmpty == false {
                for child in run.history.map(Self.openChildren) ?? [] { self.runs[child]?.misses = 0 }
            }
            if let page {
                run.history = run.history ?? self.service.permissions.history(id, page.record)
                run.history?.update(page.record)
                run.pending = page.entries[...]
            }
            self.runs[id] = run
            // This copy would make `advance` copy the history.
            run.history = nil
            self.advance(id)
        case .live(let id, let step, let from, let page):
            self.apply(page, from: from, of: step, in: id)
            self.advance(id)
        }
    }

    private mutating func apply(_ page: LiveStep.Page?, from: Int, of step: RunHistory.Step, in id: String) {
        guard self.runs[id]?.fetchingSteps.remove(step.index) != nil, let history = self.runs[id]?.history,
            history.openSteps.contains(step.start.key), history.steps[step.start.key]?.index == step.index
        else { return }
        if let page { self.deliver(page, from: from, of: step, in: history) }
        // If the node is unreachable and the step's end is known, the journal has the rest of the text.
        if page?.isEnded ?? (self.runs[id]?.pending.isEmpty == false) { self.runs[id]?.drainedSteps.insert(step.index) }
    }

    /// Applies a run's pending entries, up to the first one that has to wait for a child or for live items.
    private mutating func advance(_ id: String) {
        while let entry = self.nextEntry(of: id), var history = self.runs[id]?.history.take() {
            // The history is out of the table meanwhile, so that applying an entry does not copy it.
            let isNew = history.count >= self.cursor[id].entries
            self.runs[id]?.pending.removeFirst()
            if isNew { self.settleText(before: entry, in: history) }
            self.forgetChildren(endedBy: entry, in: history)
            history.apply(entry)
            if isNew {
                self.cursor[id].entries = history.count
                self.deliver(entry, in: history)
            }
            self.runs[id]?.history = history
        }
        guard let run = self.runs[id] else { return }
        for child in run.history.map(Self.openChildren) ?? [] where self.runs[child] == nil {
            self.runs[child] = Run(parent: id, watch: self.service.watch(child))
        }
        if run.isDone || run.isMissing, let parent = run.parent { self.advance(parent) }
    }

    private func nextEntry(of id: String) -> JournalEntry? {
        guard let run = self.runs[id], let history = run.history, let entry = run.pending.first else { return nil }
        return history.count < self.cursor[id].entries || self.isReady(entry, in: run, history) ? entry : nil
    }

    private static func openChildren(of history: RunHistory) -> [String] {
        history.openSteps.compactMap { history.steps[$0]?.start.visibleChild }
    }

    private static func children(endedBy entry: JournalEntry, in history: RunHistory) -> [String] {
        switch entry {
        case .ended(let end): history.steps[end.key]?.start.visibleChild.map { [$0] } ?? []
        case .finished: self.openChildren(of: history)
        default: []
        }
    }

    /// A child's events come before the end of its step. A step that has just ended delivers its chunks one by one.
    private func isReady(_ entry: JournalEntry, in run: Run, _ history: RunHistory) -> Bool {
        let children = Self.children(endedBy: entry, in: history)
        guard children.allSatisfy({ self.runs[$0].map { $0.isDone || $0.isMissing } ?? false }) else { return false }
        // A worker's body is begun by its first item, which comes before a question.
        if case .asked = entry, history.openSteps.contains(WorkerFrame.body),
            let body = history.steps[WorkerFrame.body],
            body.start.kind == .body
        {
            return run.drainedSteps.contains(body.index) || self.cursor[history.id].steps[body.index] != nil
        }
        guard case .ended(let end) = entry, let step = history.steps[end.key],
            end.text != nil || end.progressEnd != nil,
            !run.drainedSteps.contains(step.index)
        else { return true }
        let position = self.cursor[history.id].steps[step.index] ?? EventCursor.Step()
        let isDelivered =
            position.item >= end.progressEnd ?? end.firstItem ?? 0 && position.bytes == end.text?.utf8.count ?? 0
        return isDelivered || end.at + RunService.linger.wholeMilliseconds < wallClock()
    }

    private mutating func forgetChildren(endedBy entry: JournalEntry, in history: RunHistory) {
        for child in Self.children(endedBy: entry, in: history) {
            self.runs[child] = nil
            self.cursor.remove(child)
        }
    }
}

extension StepStart {
    fileprivate var visibleChild: String? { self.isHidden == true ? nil : self.child }
}
