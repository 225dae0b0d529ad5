internal import MeshCore
internal import Synchronization

/// The reads that all watchers of one actor on this node share.
///
/// It has no task of its own. One watcher reads while the others wait, and another takes over if that one is cancelled.
/// A *refresh* reads the state for new watchers, and a *poll* waits for a change. Only reads that do not overlap have
/// an order, so a refresh voids the poll in progress. Otherwise a watcher could see the state go back.
final class StateFeed: Sendable {
    /// Reads of one kind, which run one at a time.
    private struct Reads {
        var begun = 0
        var isRunning = false
        /// The number of the last read that was not cancelled, and its error.
        var ended: (number: Int, error: (any Error)?) = (0, nil)

        mutating func begin() { (self.begun, self.isRunning) = (self.begun + 1, true) }

        mutating func end(with error: (any Error)?) {
            self.isRunning = false
            if !Task.isCancelled { self.ended = (self.begun, error) }
        }
    }

    private struct State {
        var watchers = 0
        var refreshes = Reads()
        var polls = Reads()
        /// Counts the changes of `digest`.
        var number = 0
        var digest: UInt64?
        /// The watchers that have not taken the latest state. `event` is kept only for them, since it may be large.
        var behind = 0
        var event: StateEvent?
        var quietUntil = ContinuousClock.now

        mutating func catchUp() {
            self.behind -= 1
            if self.behind == 0 { self.event = nil }
        }
    }

    private enum Step {
        case wait
        case read
        /// `refreshes` is the number of those that had begun before.
        case poll(known: UInt64?, refreshes: Int)
        case done((number: Int, event: StateEvent)?)
    }

    /// The changes within one pause become one event. Many watchers lengthen it, so that they leave time for the turns.
    private static let pauses = Duration.milliseconds(50)...Duration.seconds(2)
    private static let pausePerWatcher = Duration.milliseconds(1)
    private static let pausePerByte = Duration.nanoseconds(100)

    let path: ActorPath
    private let read: StateFeeds.Read
    private let state = Mutex(State())
    private let refreshed = Signal(period: .seconds(10))
    private let polled = Signal(period: .seconds(10))

    init(of path: ActorPath, read: @escaping StateFeeds.Read) {
        self.path = path
        self.read = read
    }

    func join() { self.state.withLock { ($0.watchers, $0.behind) = ($0.watchers + 1, $0.behind + 1) } }

    /// Returns whether it was the last watcher.
    func leave(having seen: Int) -> Bool {
        self.state.withLock { state in
            if seen == 0 || seen != state.number { state.catchUp() }
            state.watchers -= 1
            return state.watchers == 0
        }
    }

    /// Waits for a read that begins after this call.
    func refresh() async throws {
        let wanted = self.state.withLock { $0.refreshes.begun + 1 }
        while true {
            try Task.checkCancellation()
            let version = self.refreshed.version
            let step = try self.state.withLock { state -> Step in
                guard state.refreshes.ended.number < wanted else {
                    if let error = state.refreshes.ended.error { throw error }
                    return .done(nil)
                }
                guard !state.refreshes.isRunning else { return .wait }
                state.refreshes.begin()
                return .read
            }
            switch step {
            case .done: return
            case .wait: try await self.refreshed.wait(after: version)
            case .read, .poll: await self.runRefresh()
            }
        }
    }

    /// Returns the latest state unless it has the number `seen`. Returns nil if a poll has ended without a change.
    func next(after seen: Int) async throws -> (number: Int, event: StateEvent)? {
        if seen != 0 { try await Task.sleep(until: self.state.withLock { $0.quietUntil }) }
        let wanted = self.state.withLock { $0.polls.ended.number + 1 }
        while true {
            try Task.checkCancellation()
            let version = self.polled.version
            let step = try self.state.withLock { state -> Step in
                if state.number != seen, let event = state.event {
                    state.catchUp()
                    return .done((state.number, event))
                }
                guard state.polls.ended.number < wanted else {
                    if let error = state.polls.ended.error { throw error }
                    return .done(nil)
                }
                guard !state.polls.isRunning, !state.refreshes.isRunning else { return .wait }
                state.polls.begin()
                return .poll(known: state.digest, refreshes: state.refreshes.begun)
            }
            switch step {
            case .done(let latest): return latest
            case .wait, .read: try await self.polled.wait(after: version)
            case .poll(let known, let refreshes): await self.runPoll(unless: known, after: refreshes)
            }
        }
    }

    private func runRefresh() async {
        let found = await self.fetch(unless: nil)
        let wakesWatchers = self.state.withLock { state in
            let number = state.number
            state.refreshes.end(with: Self.publish(found, in: &state))
            return state.number != number || !state.polls.isRunning
        }
        self.refreshed.fire()
        if wakesWatchers { self.polled.fire() }
    }

    private func runPoll(unless known: UInt64?, after refreshes: Int) async {
        let found = await self.fetch(unless: known)
        self.state.withLock { state in
            let isVoid = state.refreshes.begun != refreshes
            state.polls.end(with: isVoid ? nil : Self.publish(found, in: &state))
        }
        self.polled.fire()
    }

    private typealias Found = Result<(digest: UInt64, byteCount: Int, event: StateEvent)?, any Error>

    private func fetch(unless known: UInt64?) async -> Found {
        do {
            let snapshot = try await self.read(known)
            guard let stored = snapshot.state else { return .success(nil) }
            let event = try StateEvent(of: self.path, version: snapshot.version, stored: stored)
            return .success((snapshot.digest, stored.bytes.count, event))
        } catch { return .failure(error) }
    }

    /// Returns the error of a read that has failed.
    private static func publish(_ found: Found, in state: inout State) -> (any Error)? {
        let now = ContinuousClock.now
        switch found {
        case .failure(let error):
            state.quietUntil = now + Self.pauses.lowerBound
            return error
        case .success(let found?):
            state.event = found.event
            guard found.digest != state.digest else { return nil }
            (state.digest, state.number, state.behind) = (found.digest, state.number + 1, state.watchers)
            let pause = (Self.pausePerWatcher + Self.pausePerByte * found.byteCount) * state.watchers
            state.quietUntil = now + min(max(pause, Self.pauses.lowerBound), Self.pauses.upperBound)
            return nil
        case .success(nil): return nil
        }
    }
}
