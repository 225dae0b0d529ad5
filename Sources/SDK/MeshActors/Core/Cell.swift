internal import DequeModule
internal import Logging
internal import Synchronization

/// One actor: its mailbox, its place in the tree, and a task only while it has work.
///
/// This file admits messages and schedules the task. `Cell+Turns.swift` has what the task does, and `Cell+Tree.swift`
/// starts and stops cells.
final class Cell: Sendable {
    enum Work {
        case message(Envelope)
        case start(Promise?)
        /// A sibling has failed under all-for-one supervision.
        case restart(any Error)
        /// A child has escalated its failure.
        case fail(any Error)
        case stop
    }

    enum Phase { case open, draining, stopping, stopped }

    struct State {
        var phase = Phase.open
        var mailbox: any Mailbox
        /// Senders that wait for room.
        var blocked: Deque<(envelope: Envelope, admitted: Promise)> = []
        /// Work that goes before any message.
        var signals: [Work] = []
        var isRunning = false
        /// Counts tasks, so that the handle of one that has already ended is not kept.
        var generation = 0
        var task: Task<Void, Never>?
        var isCanceled = false

        var children: [String: Cell] = [:]
        var watchers: [Promise] = []
        var supervision: Supervision?
        var restarts: [ContinuousClock.Instant] = []
        var sharedRestarts: [ContinuousClock.Instant] = []

        var idle: (timeout: Duration, since: ContinuousClock.Instant)?
        /// The idle timer while the cell is open, and the deadline of the stop afterwards.
        var alarm: Alarms.ID?

        /// Returns the generation of the task that the caller must launch, or nil if one is running.
        mutating func claim() -> Int? {
            guard !self.isRunning else { return nil }
            self.isRunning = true
            self.generation += 1
            return self.generation
        }
    }

    enum Posting {
        case done
        case blocked(Promise)
        case stopped
    }

    private enum Admission {
        case launch(generation: Int)
        case queued
        case blocked(Promise)
        case full(MailboxOverflow)
        case stopped
    }

    /// How many turns may be nested on one thread's stack.
    private static let depthLimit = 128

    let name: String
    let path: String
    let parent: Cell?
    let environment: Environment
    /// Nil for a cell that only holds children.
    let instance: Instance?
    let middleware: [any ActorMiddleware]
    let state: Mutex<State>
    let failuresInARow = Atomic(0)
    /// Set with each signal, so that the task does not finish its batch first.
    let isSignaled = Atomic(false)

    init(
        name: String, path: String, parent: Cell?, environment: Environment, instance: Instance?,
        mailbox: any Mailbox, middleware: [any ActorMiddleware]
    ) {
        self.name = name
        self.path = path
        self.parent = parent
        self.environment = environment
        self.instance = instance
        self.middleware = middleware
        self.state = Mutex(State(mailbox: mailbox))
    }

    var isAlive: Bool { self.state.withLock { $0.phase == .open } }
    var stoppedError: ActorError { ActorError(.stopped, path: self.path, "the actor has stopped") }
    private var fullError: ActorError {
        ActorError(.mailboxFull, path: self.path, "the mailbox is full; retry later, or raise its capacity")
    }
    private var deadlockError: ActorError {
        ActorError(.deadlock, path: self.path, "the actor would wait for itself, directly or through other actors")
    }

    var logger: Logger {
        var logger = self.environment.logger
        logger[metadataKey: "actor"] = .string(self.path)
        return logger
    }

    /// Concurrent, so that the turn never begins on the executor of the caller's Swift actor, such as the main thread.
    @concurrent func reply(to message: any Sendable, timeout: Duration) async throws -> any Sendable {
        guard let reply = try self.ask(message) else { throw self.stoppedError }
        return try await reply.value(timeout: timeout, path: self.path)
    }

    /// Admits a told message without suspending, which is all that most need.
    func post(_ message: any Sendable) throws(ActorError) -> Posting {
        let sender = Turn.current?.cell
        let envelope = Envelope(message: message, reply: nil, events: nil, origin: sender)
        switch self.admit(envelope, mayWait: true) {
        case .launch(let generation): self.launch(.message(envelope), generation: generation)
        case .queued: break
        case .stopped: return .stopped
        case .full(.drop): self.bury(message, from: sender, self.fullError)
        case .full: throw self.bury(message, from: sender, self.fullError)
        case .blocked(let admitted): return .blocked(admitted)
        }
        return .done
    }

    /// Waits for room in the mailbox, or throws if the cell has stopped.
    func complete(_ posting: Posting, of message: any Sendable, timeout: Duration) async throws {
        let turn = Turn.current
        switch posting {
        case .done: break
        case .stopped: throw self.bury(message, from: turn?.cell, self.stoppedError)
        case .blocked(let admitted):
            do {
                if turn?.blocks(where: { $0 === self }) == true { throw self.deadlockError }
                _ = try await admitted.value(timeout: timeout, path: self.path)
            } catch {
                let (isWithdrawn, isStopping) = self.state.withLock { state in
                    let index = state.blocked.firstIndex { $0.admitted === admitted }
                    if let index { state.blocked.remove(at: index) }
                    return (index != nil, state.phase == .stopping || state.phase == .stopped)
                }
                if isWithdrawn { self.bury(message, from: turn?.cell, self.fullError) }
                // Otherwise the message was admitted just as the wait ended.
                if isWithdrawn || isStopping { throw error }
            }
        }
    }

    func offer(_ message: any Sendable) -> Bool {
        let envelope = Envelope(message: message, reply: nil, events: nil, origin: Turn.current?.cell)
        switch self.admit(envelope, mayWait: false) {
        case .launch(let generation):
            self.launch(.message(envelope), generation: generation)
            return true
        case .queued: return true
        case .stopped: self.bury(message, from: envelope.origin, self.stoppedError)
        case .full, .blocked: self.bury(message, from: envelope.origin, self.fullError)
        }
        return false
    }

    /// Returns the promise of the reply, or nil if the cell has stopped.
    func ask(_ message: any Sendable, events: EventBuffer? = nil) throws -> Promise? {
        try Task.checkCancellation()
        let turn = Turn.current
        let reply = Promise(waiter: turn)
        let envelope = Envelope(message: message, reply: reply, events: events, origin: turn?.cell)
        // Only a busy cell can be in the chain, so the usual ask does not walk it.
        if let turn, self.state.withLock({ $0.isRunning }), turn.blocks(where: { $0 === self }) {
            throw self.deadlockError
        }
        switch self.admit(envelope, mayWait: false) {
        case .launch(let generation):
            self.launch(.message(envelope), generation: generation, depth: events == nil ? (turn?.depth ?? 0) + 1 : 0)
        case .queued: break
        case .stopped: return nil
        case .full, .blocked: throw self.fullError
        }
        return reply
    }

    /// Records a dead letter, and returns `error` for the sender.
    @discardableResult func bury(_ message: any Sendable, from sender: Cell?, _ error: ActorError) -> ActorError {
        self.environment.deadLetters.record(
            DeadLetter(message: message, recipient: error.path, sender: sender?.path, reason: error.code))
        return error
    }

    func signal(_ work: Work) {
        let generation: Int? = self.state.withLock { state in
            guard state.phase == .open || state.phase == .draining else { return nil }
            if let generation = state.claim() { return generation }
            state.signals.append(work)
            self.isSignaled.store(true, ordering: .relaxed)
            return nil
        }
        if let generation { self.launch(work, generation: generation) }
    }

    private func admit(_ envelope: Envelope, mayWait: Bool) -> Admission {
        self.state.withLock { state in
            guard state.phase == .open else { return .stopped }
            if let generation = state.claim() { return .launch(generation: generation) }
            if state.blocked.isEmpty, state.mailbox.offer(envelope) { return .queued }
            guard mayWait, state.mailbox.overflow == .wait else { return .full(state.mailbox.overflow) }
            let admitted = Promise()
            state.blocked.append((envelope, admitted))
            return .blocked(admitted)
        }
    }

    /// Starts the cell's task. With a `depth`, the caller is about to wait for it, and the task begins on the caller's
    /// thread: a turn that never suspends then needs no other thread and no timer.
    func launch(_ work: Work, generation: Int, depth: Int = 0) {
        let task =
            depth > 0 && depth <= Self.depthLimit
            ? Task.immediateDetached { await self.run(work, depth: depth) }
            : Task.detached { await self.run(work, depth: 0) }
        let isCanceled = self.state.withLock { state in
            if state.isRunning, state.generation == generation { state.task = task }
            return state.isCanceled
        }
        if isCanceled { task.cancel() }
    }

    /// Returns nil if the task must end. `batch` holds messages that the task has already taken from the mailbox.
    func nextWork(_ batch: inout Deque<Envelope>) -> Work? {
        if !self.isSignaled.load(ordering: .relaxed), let envelope = batch.popFirst() { return .message(envelope) }
        var admitted: [Promise] = []
        defer { for sender in admitted { sender.resolve() } }
        return self.state.withLock { state in
            if !state.signals.isEmpty { return state.signals.removeFirst() }
            self.isSignaled.store(false, ordering: .relaxed)
            if state.phase == .open || state.phase == .draining {
                if let envelope = batch.popFirst() { return .message(envelope) }
                if let envelope = state.mailbox.next() {
                    // A lock for each message would make a busy sender and the task wait for each other.
                    var room = envelope.isAsk ? 0 : state.mailbox.batchSize
                    while room > 1, let more = state.mailbox.next() {
                        room = more.isAsk ? 0 : room - 1
                        batch.append(more)
                    }
                    while let first = state.blocked.first, state.mailbox.offer(first.envelope) {
                        admitted.append(state.blocked.removeFirst().admitted)
                    }
                    return .message(envelope)
                }
                if let first = state.blocked.popFirst() {
                    admitted.append(first.admitted)
                    return .message(first.envelope)
                }
            }
            if state.phase == .draining {
                state.phase = .stopping
                return .stop
            }
            state.isRunning = false
            state.task = nil
            if state.phase == .open, let idle = state.idle {
                state.idle?.since = .now
                if state.alarm == nil { state.alarm = Alarms.shared.set(after: idle.timeout) { self.stopIfIdle() } }
            }
            return nil
        }
    }

    private func stopIfIdle() {
        let isIdle = self.state.withLock { state in
            guard state.phase == .open else { return false }
            state.alarm = nil
            guard !state.isRunning, let idle = state.idle else { return false }
            let remaining = idle.timeout - (ContinuousClock.now - idle.since)
            if remaining > .zero { state.alarm = Alarms.shared.set(after: remaining) { self.stopIfIdle() } }
            return remaining <= .zero
        }
        if isIdle { self.requestStop(unlessBusy: true) }
    }
}
