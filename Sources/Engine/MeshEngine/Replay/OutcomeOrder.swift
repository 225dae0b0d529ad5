internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// Tells a worker the positions of new outcomes, so that its function sees them in the order of a later replay.
///
/// Outcomes reach an attempt on several paths, and only the journal knows which came first. It is read only if another
/// outcome may have: a worker puts one that was not listed after all others.
final class OutcomeOrder: Sendable {
    private struct State {
        /// The keys whose positions the worker knows.
        var listed: Set<String>
        /// The other keys whose ends may be in the journal.
        var possible: Set<String>
        /// How many of the history's `endedKeys` were listed.
        var count: Int
        var reading: Task<Void, Never>?
    }

    let isExact: Bool
    private let channel: WorkerChannel
    private let state: Mutex<State>

    init(after recorded: RecordedOrder, of history: RunHistory, on channel: WorkerChannel) {
        self.isExact = recorded.exact
        self.channel = channel
        let waits = recorded.open.filter { history.steps[$0]?.start.isWait == true }
        self.state = Mutex(State(listed: Set(recorded.ended), possible: Set(waits), count: history.endedKeys.count))
    }

    /// A step cannot end while the worker executes it.
    func note(_ key: String, mayEnd: Bool) {
        self.state.withLock { state in
            if mayEnd, !state.listed.contains(key) { state.possible.insert(key) } else { state.possible.remove(key) }
        }
    }

    /// The worker has the outcome, or no longer waits for it.
    func close(_ key: String) {
        self.state.withLock { _ = ($0.listed.insert(key), $0.possible.remove(key)) }
    }

    /// The recorded step gives way to a new one, which will have a position of its own.
    func withdraw(_ key: String) async {
        try? await self.channel.send(JSON.encode(NodeFrame.answer(key: key, .absent)))
        self.state.withLock { _ = ($0.listed.remove(key), $0.possible.insert(key)) }
    }

    /// Returns once the step's outcome may be sent.
    func announce(_ key: String, of attempt: Attempt) async throws {
        if self.state.withLock({ $0.listed.contains(key) || $0.possible.allSatisfy { $0 == key } }) { return }
        // Nothing would wake a run that parked now.
        attempt.hold()
        defer { attempt.releaseHold() }
        var backoff = PollBackoff(for: .seconds(60))
        repeat {
            // The first read may have begun before the step ended.
            for _ in 0..<2 {
                await self.reading(attempt).value
                if self.state.withLock({ $0.listed.contains(key) }) { return }
            }
        } while try await backoff.wait() && !attempt.isClosed
        attempt.abandon()
        throw CancellationError()
    }

    /// One at a time, for all outcomes that wait.
    private func reading(_ attempt: Attempt) -> Task<Void, Never> {
        self.state.withLock { state in
            let task = state.reading ?? Task { await self.read(attempt) }
            state.reading = task
            return task
        }
    }

    private func read(_ attempt: Attempt) async {
        await attempt.refresh()
        let count = self.state.withLock { $0.count }
        let ended = attempt.withHistory { Array($0.endedKeys.dropFirst(count)) }
        let keys = self.state.withLock { state in ended.filter(state.possible.contains) }
        if !keys.isEmpty { try? await self.channel.send(JSON.encode(NodeFrame.order(keys))) }
        for key in keys { self.close(key) }
        self.state.withLock { ($0.count, $0.reading) = (count + ended.count, nil) }
    }
}
