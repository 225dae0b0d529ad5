internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// Joins the commits of a YAML agent between which no effect lies.
///
/// Such an agent has effects only in its steps, so it goes on before the end of a step has committed. Every command
/// carries that end until one was answered. No later step can therefore begin, and the run cannot finish, without it.
struct JoinedCommits {
    final class HeldEnd: Sendable {
        fileprivate let command: RunActor.Command
        fileprivate let step: Telemetry.Step
        fileprivate let isSent = Atomic(false)

        fileprivate init(_ command: RunActor.Command, of step: Telemetry.Step) {
            self.command = command
            self.step = step
        }
    }

    /// An end that no command has taken along by then commits by itself. Sooner would add commits to a busy node.
    private static let holdMax = Duration.milliseconds(250)

    let attempt: Attempt

    private var held: HeldEnd? { self.attempt.state.withLock { $0.busy.heldEnd } }

    /// A budget can stop the run at any commit, and an evaluation reads the journal between the steps.
    private var applies: Bool {
        let qualifies = self.attempt.state.withLock { state in
            self.attempt.sessionNotes.withLock { $0.style == .rounds || $0.style == .calls }
                && state.busy.keys.count == 1 && state.busy.heldEnd == nil && !state.results.isOver
                && state.history.record.open?.costs.budget == nil
                && state.history.record.parent?.budgets == nil
        }
        return qualifies && self.attempt.interceptor == nil && self.attempt.actors.mesh.isDurable
    }

    /// Whether the step executes while its start commits. A run's first step has no end to share a commit with, and
    /// asking a model has no effect.
    func overlapsStart(of step: StepStart) -> Bool {
        step.kind == .model && step.once != true && self.attempt.number == 1
            && self.attempt.state.withLock { $0.busy.ordinal == 0 } && self.applies
    }

    /// Commits the command that ends the step, or leaves it to the next command.
    func end(_ step: Telemetry.Step, with command: RunActor.Command) async throws {
        guard self.applies, Self.mayWait(step) else { return try await self.attempt.commit(command, reporting: step) }
        let charging = Task.immediate {
            try await self.attempt.charging(command) {
                self.hold(HeldEnd(command, of: step))
                return .accepted(attempt: self.attempt.number)
            }
        }
        guard case .failure = await charging.result else { return }
        self.attempt.abandon()
        throw CancellationError()
    }

    /// Sends the command, in one turn with the end that is held.
    func send(_ command: RunActor.Command, entries: [[UInt8]]) async throws -> RunActor.Verdict {
        guard let held = self.held else { return try await self.call(command, entries: entries) }
        return try await self.call(.joined(end: held.command, next: command), entries: entries, carrying: held)
    }

    /// Returns when the journal has the end that is held, or the attempt is over. Also in a canceled task.
    func flush() async {
        guard let held = self.held else { return }
        let sending = Task.immediate { try await self.call(held.command, entries: [], carrying: held) }
        if case .failure = await sending.result { self.attempt.abandon() }
    }

    /// The outcome of a `once` step or a network write is lost with its end, and a large end needs a blob.
    private static func mayWait(_ step: Telemetry.Step) -> Bool {
        let end = step.end
        let values: [RawJSON?] = [end.result, end.record, end.changes]
        let bytes = values.reduce(end.text?.utf8.count ?? 0) { $0 + ($1?.bytes.count ?? 0) }
        return step.start.once != true && end.network == nil && end.error == nil && end.files == nil
            && bytes <= AgentLimits.inlineBytesMax / 2
    }

    private func hold(_ end: HeldEnd) {
        self.attempt.state.withLock { $0.busy.hold(end) }
        // A caller that has the run's output finds its last step in the metrics.
        self.attempt.service.telemetry?.count(end.step, of: self.attempt.agent)
        Alarm.set(within: Self.holdMax) {
            if !end.isSent.load(ordering: .relaxed) { self.attempt.service.engine.tasks.spawn { await self.flush() } }
        }
    }

    private func call(_ command: RunActor.Command, entries: [[UInt8]], carrying held: HeldEnd? = nil) async throws
        -> RunActor.Verdict
    {
        let attempt = self.attempt
        held?.isSent.store(true, ordering: .relaxed)
        let verdict: RunActor.Verdict = try await attempt.actors.call(
            run: attempt.id, command, entries: entries,
            hasParent: attempt.state.withLock { $0.history.record.handsOutputOn },
            holding: attempt.service.engine.commands.force()
        ).answer
        guard let held else { return verdict }
        let isFirst = attempt.state.withLock { $0.busy.release(held) }
        if isFirst, verdict != .stale { attempt.service.telemetry?.export(held.step, of: attempt) }
        return verdict
    }
}
