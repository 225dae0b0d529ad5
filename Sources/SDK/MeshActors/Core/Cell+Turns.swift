internal import DequeModule
internal import Logging
internal import Synchronization

/// What a cell's task does: messages, hooks and supervision.
extension Cell {
    /// How often an actor without a supervisor may fail in a row.
    private static let failureLimit = 10
    /// How many pieces of work a task does before it lets other tasks use its thread.
    private static let quantum = 1024

    func run(_ first: Work, depth: Int) async {
        var next = Optional(first)
        var depth = depth
        // A caller below this task on the stack must not wait for more than its own reply.
        var allowance = depth > 0 ? 1 : Self.quantum
        var batch = Deque<Envelope>()
        while let work = next {
            if allowance <= 0 {
                await Task.yield()
                allowance = Self.quantum
                depth = 0
            }
            allowance -= 1
            switch work {
            case .message(let envelope):
                next = await self.handle(envelope, depth: depth, allowance: &allowance, batch: &batch)
                continue
            case .start(let promise): await self.start(promise, depth: depth)
            case .restart(let error): await self.restart(after: error, depth: depth)
            case .fail(let error): await self.supervise(error, depth: depth)
            case .stop:
                while let envelope = batch.popFirst() { self.reject(envelope) }
                await self.end(depth: depth)
            }
            next = self.nextWork(&batch)
        }
    }

    /// Handles a message and returns the next work. Consecutive tells of one sender share a `Turn`, since binding the
    /// task-local value costs more than a short handler does.
    private func handle(_ first: Envelope, depth: Int, allowance: inout Int, batch: inout Deque<Envelope>) async
        -> Work?
    {
        let turn = Turn(self, depth: depth, sender: first.origin, reply: first.reply, events: first.events)
        let direct = self.middleware.isEmpty ? self.instance?.current?.receive : nil
        var envelope = first
        defer { turn.end() }
        do {
            return try await Turn.$current.withValue(turn) {
                while true {
                    let reply =
                        if let direct {
                            try await direct(envelope.message, turn)
                        } else {
                            try await MiddlewareChain(envelope: envelope, turn: turn)(envelope.message)
                        }
                    if self.failuresInARow.load(ordering: .relaxed) > 0 {
                        self.failuresInARow.store(0, ordering: .relaxed)
                    }
                    if envelope.isAsk {
                        turn.end()
                        envelope.answer(.success(reply))
                        return self.nextWork(&batch)
                    }
                    let next = self.nextWork(&batch)
                    guard allowance > 0, case .message(let more) = next, !more.isAsk, more.origin === turn.sender else {
                        return next
                    }
                    allowance -= 1
                    envelope = more
                }
            }
        } catch {
            turn.end()
            envelope.answer(.failure(error))
            self.logger.log(
                level: envelope.isAsk ? .debug : .warning, "a message failed", metadata: ["error": "\(error)"])
            await self.supervise(error, depth: depth)
            return self.nextWork(&batch)
        }
    }

    private func end(depth: Int) async {
        await self.hook(depth: depth) { turn in
            await self.stopChildren()
            await self.instance?.stop(in: turn)
            for middleware in self.middleware.reversed() { await middleware.stopped(self.path) }
        }
        self.finish()
    }

    private func hook(depth: Int, reply: Promise? = nil, _ body: (Turn) async throws -> Void) async rethrows {
        let turn = Turn(self, depth: depth, reply: reply)
        defer { turn.end() }
        try await Turn.$current.withValue(turn) { try await body(turn) }
    }

    private func start(_ promise: Promise?, depth: Int) async {
        do {
            try await self.hook(depth: depth, reply: promise) { turn in
                for middleware in self.middleware { await middleware.started(self.path) }
                try await self.instance?.start(after: nil, in: turn)
            }
            promise?.resolve()
        } catch {
            self.requestStop()
            promise?.resolve(
                .failure(ActorError(.startFailed, path: self.path, "the actor did not start", cause: error)))
        }
    }

    private func restart(after error: any Error, depth: Int) async {
        await self.hook(depth: depth) { _ in await self.stopChildren() }
        let deadline = Alarms.shared.set(after: self.environment.configuration.startTimeout) {
            self.logger.error("the actor is stopped, since its restart took too long")
            self.abort()
        }
        defer { Alarms.shared.cancel(deadline) }
        do {
            try await self.hook(depth: depth) { turn in
                await self.instance?.stop(in: turn)
                for middleware in self.middleware { await middleware.restarted(self.path, after: error) }
                try await self.instance?.start(after: error, in: turn)
            }
        } catch {
            self.logger.error("the actor is stopped, since its restart failed", metadata: ["error": "\(error)"])
            self.requestStop()
        }
    }

    private func supervise(_ error: any Error, depth: Int) async {
        guard let parent = self.parent, self.state.withLock({ $0.phase == .open || $0.phase == .draining }) else {
            return
        }
        guard let supervision = parent.state.withLock({ $0.supervision }) else {
            if self.failuresInARow.add(1, ordering: .relaxed).newValue >= Self.failureLimit {
                self.stop([self], after: error, "it failed \(Self.failureLimit) times in a row")
            }
            return
        }
        let affected = supervision.includesSiblings ? parent.children.filter { $0.instance != nil } : [self]
        switch supervision.decide(error) {
        case .resume: break
        case .stop: self.stop(affected, after: error, "its supervisor decided so")
        case .escalate:
            self.stop([self], after: error, "its supervisor escalated the failure")
            parent.signal(.fail(error))
        case .restart:
            let isAllowed =
                supervision.includesSiblings
                ? parent.state.withLock { supervision.allowsRestart(history: &$0.sharedRestarts) }
                : self.state.withLock { supervision.allowsRestart(history: &$0.restarts) }
            guard isAllowed else { return self.stop(affected, after: error, "its restart budget is used up") }
            for sibling in affected where sibling !== self { sibling.signal(.restart(error)) }
            await self.restart(after: error, depth: depth)
        }
    }

    private func stop(_ cells: [Cell], after error: any Error, _ reason: String) {
        self.logger.error("the actor is stopped, since \(reason)", metadata: ["error": "\(error)"])
        for cell in cells { cell.requestStop() }
    }
}
