internal import DequeModule
internal import Logging
internal import Synchronization

/// Starting, finding and stopping cells.
extension Cell {
    /// How long a canceled task may take to end before its cell counts as stopped.
    private static let cancellationTimeout = Duration.seconds(2)

    var root: Cell { Array(sequence(first: self, next: \.parent)).last ?? self }
    var children: [Cell] { self.state.withLock { Array($0.children.values) } }

    func child(_ name: String) -> Cell? { self.state.withLock { $0.children[name] } }

    func adopt(supervision: Supervision?, idleTimeout: Duration?) {
        self.state.withLock { state in
            state.supervision = supervision
            state.idle = idleTimeout.map { (max($0, .zero), .now) }
        }
    }

    @concurrent func spawn(
        _ name: String?, _ instance: Instance, mailbox: any Mailbox, middleware: [any ActorMiddleware]
    ) async throws -> Cell {
        try Task.checkCancellation()
        if let name, name.isEmpty || name.utf8.first == UInt8(ascii: "$") || name.utf8.contains(UInt8(ascii: "/")) {
            throw ActorError(
                .invalidArgument, path: self.path,
                "\(name.debugDescription) is no valid name: it must not be empty, contain '/' or begin with '$'")
        }
        let name = name ?? self.environment.generateName()
        let turn = Turn.current
        let started = Promise(waiter: turn)
        let child = try self.add(
            name, path: self.path + "/" + name, instance, mailbox: mailbox, middleware: middleware, started: started,
            depth: (turn?.depth ?? 0) + 1)
        do {
            _ = try await started.value(timeout: self.environment.configuration.startTimeout, path: child.path)
            return child
        } catch {
            // The name is free again when the caller gets the error.
            if (error as? ActorError)?.code != .startFailed { child.abort() }
            await child.termination().result()
            throw error
        }
    }

    /// Creates a child and begins its start. Its messages wait until that is done.
    func add(
        _ name: String, path: String, _ instance: Instance?, mailbox: any Mailbox,
        middleware: [any ActorMiddleware] = [], started: Promise? = nil, depth: Int = 0
    ) throws(ActorError) -> Cell {
        let child = Cell(
            name: name, path: path, parent: self, environment: self.environment, instance: instance, mailbox: mailbox,
            middleware: instance == nil ? [] : self.environment.configuration.middleware + middleware)
        let generation = child.state.withLock { $0.claim() }
        try self.state.withLock { state throws(ActorError) in
            guard state.phase == .open || state.phase == .draining else { throw self.stoppedError }
            guard state.children[name] == nil else {
                throw ActorError(.duplicateName, path: path, "an actor has this name; stop it or choose another")
            }
            state.children[name] = child
        }
        if let generation { child.launch(.start(started), generation: generation, depth: depth) }
        return child
    }

    func stop(draining: Bool) async {
        self.requestStop(draining: draining)
        // A stop waits for the turns of the cell and its descendants, so these must not wait for the stop.
        let isNeeded = Turn.current?.blocks { sequence(first: $0, next: \.parent).contains { $0 === self } }
        if isNeeded != true { await self.termination().result() }
    }

    func requestStop(draining: Bool = false, unlessBusy: Bool = false) {
        var rejected: [Envelope] = []
        var blocked: [Promise] = []
        let generation: Int? = self.state.withLock { state in
            guard state.phase == .open || (state.phase == .draining && !draining) else { return nil }
            if unlessBusy, state.isRunning { return nil }
            if state.phase == .open {
                Alarms.shared.cancel(state.alarm)
                state.alarm = Alarms.shared.set(after: self.environment.configuration.stopTimeout) { self.abort() }
            }
            if draining, state.isRunning {
                state.phase = .draining
                return nil
            }
            state.phase = .stopping
            while let envelope = state.mailbox.next() { rejected.append(envelope) }
            while let sender = state.blocked.popFirst() {
                rejected.append(sender.envelope)
                blocked.append(sender.admitted)
            }
            let generation = state.claim()
            state.signals = generation == nil ? [.stop] : []
            self.isSignaled.store(true, ordering: .relaxed)
            return generation
        }
        for envelope in rejected { self.reject(envelope) }
        for sender in blocked { sender.resolve(.failure(self.stoppedError)) }
        if let generation { self.launch(.stop, generation: generation) }
    }

    func reject(_ envelope: Envelope) {
        if !envelope.isAsk { self.bury(envelope.message, from: envelope.origin, self.stoppedError) }
        envelope.answer(.failure(self.stoppedError))
    }

    /// Stops the cell and its descendants without waiting for their turns.
    func abort() {
        self.requestStop()
        let (isFirst, task): (Bool, Task<Void, Never>?) = self.state.withLock { state in
            guard state.phase != .stopped, !state.isCanceled else { return (false, nil) }
            state.isCanceled = true
            Alarms.shared.cancel(state.alarm)
            state.alarm = Alarms.shared.set(after: Self.cancellationTimeout) {
                self.logger.error("the actor is abandoned, since it ignores cancellation")
                self.finish()
            }
            return (true, state.task)
        }
        guard isFirst else { return }
        task?.cancel()
        for child in self.children { child.abort() }
    }

    func stopChildren() async {
        let children = self.children
        for child in children { child.requestStop() }
        for child in children { await child.termination().result() }
    }

    /// Returns a promise that is resolved when the cell has stopped.
    func termination() -> Promise {
        let promise = Promise()
        self.state.withLock { state in
            guard state.phase != .stopped else { return promise.resolve() }
            // Drops the watchers that gave up, at intervals that keep the cost of an append constant.
            if state.watchers.count == state.watchers.capacity { state.watchers.removeAll(where: \.isResolved) }
            state.watchers.append(promise)
        }
        return promise
    }

    func finish() {
        self.parent?.state.withLock { if $0.children[self.name] === self { $0.children[self.name] = nil } }
        if self.parent == nil { self.environment.deadLetters.finish() }
        let watchers = self.state.withLock { state in
            state.phase = .stopped
            Alarms.shared.cancel(state.alarm.take())
            defer { state.watchers = [] }
            return state.watchers
        }
        for watcher in watchers { watcher.resolve() }
    }
}
