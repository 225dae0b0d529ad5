internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import Synchronization

// The life of a program: it is started, lent turns one at a time, and taken down.
extension HostedTurns {
    /// Between the closing of an idle program's input and its end.
    private static let endGrace = Duration.seconds(1)
    /// How often the programs are looked at, in case one has nothing to do any more, or no leader.
    private static let lookInterval = Duration.seconds(5)
    /// A missing program fails for each of its actors, and `status` counts them all.
    private static let warningsMax = (count: 20, period: Duration.seconds(10))

    /// Until `close`. By then turns have had their time, so what is left after a moment is taken down.
    func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.giveUpUnused() }
            group.addTask { await self.serveLine() }
            for await start in self.starts { group.addTask { await self.live(start) } }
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

    private func live(_ start: Start) async {
        let key = start.key
        do throws(HandlerStartError) {
            try await start.handlers.withHandler(for: key.path, definition: start.definition) { handler in
                self.step(.started, of: key)
                await withDiscardingTaskGroup { group in
                    group.addTask { await self.watch(handler, key) }
                    group.addTask { await self.serve(key, of: start.definition.name, by: handler) }
                    // Also in the middle of a turn: nobody wants its outcome any more.
                    await self.untilEnding(key)
                    group.cancelAll()
                }
            }
            self.ended(key, nil)
        } catch { self.ended(key, error) }
    }

    /// - Parameter error: why the program could not be started.
    func ended(_ key: Key, _ error: HandlerStartError?) {
        defer { self.step(.ended, of: key) }
        guard let error else { return }
        guard !error.isShortage else { return self.step(.starved(reason: "\(error.message); \(error.hint)"), of: key) }
        self.step(.failed(reason: error.hint.isEmpty ? error.message : "\(error.message); \(error.hint)"), of: key)
        guard self.takeWarning() else { return }
        let failures = self.state.withLock { $0.residences.failureCount(of: key) }
        self.logger.warning(
            "an actor cannot run; its messages wait",
            metadata: [
                "path": "\(key.path)", "reason": "\(error.message)", "hint": "\(error.hint)",
                "retry_after": "\(self.configuration.backoff(afterFailures: failures))",
            ])
    }

    private func takeWarning() -> Bool {
        let now = self.clock().now
        return self.state.withLock { state in
            if state.warnings.until <= now { state.warnings = (0, now + Self.warningsMax.period) }
            state.warnings.count += 1
            return state.warnings.count <= Self.warningsMax.count
        }
    }

    private func serve(_ key: Key, of name: String, by handler: any ActorHandler) async {
        var state = ActorState()
        while case .run(let order, let given) = await self.nextCommand(for: key) {
            state = given ?? state
            let start = self.clock().now
            let end = await self.turn(order, &state, by: handler)
            let subject = TurnObserver.Subject(name: name, hasMethods: false)
            self.observer.end(order, of: subject, as: end, after: self.clock().now - start)
            self.step(.finished(end, state), of: key)
        }
    }

    private func turn(
        _ order: TurnOrder, _ state: inout ActorState, by handler: any ActorHandler
    ) async -> Residences.TurnEnd {
        var changed = state
        var outcome: Result<TurnAnswer, TurnFailure>
        do throws(TurnFailure) {
            outcome = .success(
                try await handler.handle(order.envelope, as: order.messageTry, path: order.path, state: &changed))
        } catch { outcome = .failure(error) }
        // At the end of the node handlers are taken down: that is nobody's fault.
        if case .failure(.crashed) = outcome, Task.isCancelled { outcome = .failure(.interrupted) }
        let end = self.end(of: order, outcome, &changed)
        if case .report(.finished) = end { state = changed }
        return end
    }

    /// Takes the turn's changes out of the state.
    func end(
        of order: TurnOrder, _ outcome: Result<TurnAnswer, TurnFailure>, _ changed: inout ActorState
    ) -> Residences.TurnEnd {
        do throws(TurnFailure) {
            var answer = try outcome.get()
            try answer.resolveZones(by: self.kinds.installed, at: self.clock().wall)
            let growth = changed.excess(at: order.path)
            let changes = changed.takeChanges()
            var random = SystemRandomNumberGenerator()
            let result = answer.result(
                changes, keys: changed.count, at: self.clock().wall, trace: order.envelope.trace, using: &random)
            let complaint = result.complaint(
                at: order.path, for: order.envelope, isRead: order.isRead, limits: LeadLimits(),
                isGateOpen: self.kinds.supportsCurrentFormats)
            if let error = complaint ?? result.excess(at: order.path) ?? growth {
                return .report(.failed(FailureType(ofComplaint: error), error))
            }
            return .report(.finished(result))
        } catch {
            switch error {
            case .refused(let error, let failure):
                return .report(.failed(failure ?? FailureType(error.code.rawValue), error))
            case .crashed(let reason, let failure):
                let error = MeshError(
                    .handlerFailed, "the handler of \(order.path) failed: \(reason)", accepted: .yes)
                return .report(.failed(failure, error))
            case .gone: return .gone
            case .interrupted: return .report(.brokenOff)
            }
        }
    }

    private func nextCommand(for key: Key) async -> TurnCommand {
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

    private func giveUpUnused() async {
        while (try? await Task.sleep(for: Self.lookInterval)) != nil {
            let now = self.clock().now
            for key in self.state.withLock({ $0.residences.keysDue(at: now) }) { self.step(.wake, of: key) }
        }
    }
}
