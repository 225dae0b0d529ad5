internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import Metrics
internal import Synchronization

// The life of a program: it is started, lent turns one at a time, and taken down.
extension HostedTurns {
    /// Between the closing of an idle program's input and its end.
    private static let endGrace = Duration.seconds(1)
    /// How often a program is looked at, in case it has nothing to do any more, or no leader.
    private static let lookInterval = Duration.seconds(10)

    /// Until `close`. By then turns have had their time, so what is left after a moment is taken down.
    func run() async {
        await withDiscardingTaskGroup { group in
            for await key in self.starts { group.addTask { await self.live(key) } }
            _ = await self.becameEmpty(within: Self.endGrace)
            group.cancelAll()
        }
    }

    private func becameEmpty(within grace: Duration) async -> Bool {
        let deadline = self.clock().now + grace
        while self.count > 0 {
            guard self.clock().now < deadline, (try? await Task.sleep(for: .milliseconds(10))) != nil else {
                return false
            }
        }
        return true
    }

    private func live(_ key: Key) async {
        defer { self.step(.ended, of: key) }
        do {
            let (definition, handlers) = try self.kinds.hosting(of: key.path)
            try await (handlers ?? self.handlers).withHandler(for: key.path, definition: definition) { handler in
                self.step(.started, of: key)
                await withDiscardingTaskGroup { group in
                    group.addTask { await self.watch(handler, key) }
                    group.addTask { await self.giveUpUnused(key) }
                    group.addTask { await self.serve(key, by: handler) }
                    // Also in the middle of a turn: nobody wants its outcome any more.
                    await self.untilEnding(key)
                    group.cancelAll()
                }
            }
        } catch let error as HandlerStartError where error.isShortage {
            self.step(.starved(reason: "\(error.message); \(error.hint)"), of: key)
        } catch let error as HandlerStartError {
            self.failed(key, because: error)
        } catch let error as MeshError {
            self.failed(key, because: HandlerStartError(error.message, hint: error.hint))
        } catch {
            self.failed(key, because: HandlerStartError("\(error)"))
        }
    }

    private func failed(_ key: Key, because error: HandlerStartError) {
        self.step(.failed(reason: error.hint.isEmpty ? error.message : "\(error.message); \(error.hint)"), of: key)
        let failures = self.state.withLock { $0.residences.failureCount(of: key) }
        self.logger.warning(
            "an actor cannot run; its messages wait",
            metadata: [
                "path": "\(key.path)", "reason": "\(error.message)", "hint": "\(error.hint)",
                "retry_after": "\(self.configuration.backoff(afterFailures: failures))",
            ])
    }

    private func serve(_ key: Key, by handler: any ActorHandler) async {
        var state = ActorState()
        while case .run(let order, let given) = await self.nextCommand(for: key) {
            state = given ?? state
            let end = await self.turn(order, &state, by: handler)
            self.step(.finished(end, state), of: key)
        }
    }

    private func turn(
        _ order: TurnOrder, _ state: inout ActorState, by handler: any ActorHandler
    ) async -> Residences.TurnEnd {
        let start = self.clock().now
        defer { self.metrics.turn.recordNanoseconds((self.clock().now - start).nanoseconds) }
        var changed = state
        do throws(TurnFailure) {
            let answer = try await handler.handle(
                order.envelope, as: order.messageTry, path: order.path, state: &changed)
            let changes = changed.takeChanges()
            var random = SystemRandomNumberGenerator()
            let result = answer.result(
                changes, keys: changed.count, at: self.clock().wall, trace: order.envelope.trace, using: &random)
            // Its leader would never hear of it, and have it run again.
            if let excess = result.excess ?? changed.excess(after: state, at: order.path) {
                return .report(.failed(.invalidResult, excess))
            }
            guard self.kinds.usesReliableActors || !result.needsReliableActors else {
                let error = MeshError(
                    .handlerFailed, "a turn of \(order.path) used a callback or 'replace', which older members lack",
                    hint: "upgrade all members", accepted: .yes)
                return .report(.failed(.invalidResult, error))
            }
            state = changed
            return .report(.finished(result))
        } catch {
            switch error {
            case .refused(var error, let failure):
                if !self.kinds.usesReliableActors { error.cause = nil }
                return .report(.failed(failure ?? FailureType(error.code.rawValue), error))
            case .crashed(let reason, let failure):
                // At the end of the node handlers are taken down: that is nobody's fault.
                if Task.isCancelled { return .report(.brokenOff) }
                let error = MeshError(
                    .handlerFailed, "the handler of \(order.path) failed: \(reason)", accepted: .yes)
                return .report(.failed(failure, error))
            case .gone: return .gone
            case .interrupted: return .report(.brokenOff)
            }
        }
    }

    private func nextCommand(for key: Key) async -> Command {
        while true {
            let command = self.state.withLock {
                $0.commands[key]?.isEmpty == false ? $0.commands[key]?.removeFirst() : nil
            }
            if let command { return command }
            await withCheckedContinuation { continuation in
                let hasCommand = self.state.withLock { state in
                    if state.commands[key]?.isEmpty == false { return true }
                    state.sleepers[key] = continuation
                    return false
                }
                if hasCommand { continuation.resume() }
            }
        }
    }

    private func untilEnding(_ key: Key) async {
        await withCheckedContinuation { continuation in
            let isEnding = self.state.withLock { state in
                if state.ending.contains(key) { return true }
                state.watchers[key] = continuation
                return false
            }
            if isEnding { continuation.resume() }
        }
    }

    /// A program that ends between two messages is reaped then, and its leader has another started for the next.
    private func watch(_ handler: any ActorHandler, _ key: Key) async {
        await handler.untilGone()
        if !Task.isCancelled { self.step(.gone, of: key) }
    }

    private func giveUpUnused(_ key: Key) async {
        while !Task.isCancelled {
            let now = self.clock().now
            let due = min(self.state.withLock { $0.residences.due(key) } ?? .distantFuture, now + Self.lookInterval)
            guard (try? await Task.sleep(for: max(due - now, .milliseconds(10)))) != nil else { return }
            self.step(.wake, of: key)
        }
    }
}
