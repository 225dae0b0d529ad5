internal import Logging
package import MeshAPI
internal import MeshCapabilities
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshMailboxes
internal import MeshStore

/// The actor that starts the runs of one schedule. It has no state, and a repeated request finds the run that it started.
struct ScheduleStarter: SharedHandler {
    /// How long one turn waits for a run that is replaced. The schedule then asks again.
    private static let cancelTimeout = Duration.seconds(5)
    /// After these the run may exist, or another try may start it.
    private static let passingCodes: [MeshError.Code] = [.unavailable, .overloaded, .deadlineExceeded, .internalError]

    let service: AgentService
    let logger: Logger

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        guard let request = try? JSON.decode(ScheduleStart.self, from: envelope.message.body),
            let name = path.segments.last.map(String.init)
        else {
            throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its schedule only", accepted: .yes))
        }
        let outcome: ScheduleStart.Outcome
        do { outcome = try await self.start(request, of: name) } catch {
            guard !Task.isCancelled else { throw .crashed("the node stopped the start") }
            let failure = error as? MeshError
            let message = failure?.message ?? "\(error)"
            if let failure, Self.passingCodes.contains(failure.code) {
                outcome = .unavailable(message)
            } else {
                outcome = .refused(message)
                self.logger.warning(
                    "a scheduled run did not start", metadata: ["schedule": "\(name)", "reason": "\(message)"])
            }
        }
        self.note(outcome, of: name)
        return TurnAnswer(JSON.encode(outcome))
    }

    private func note(_ outcome: ScheduleStart.Outcome, of name: String) {
        let troubles = self.service.engine.troubles
        if case .started = outcome { troubles.note(schedule: name, skippedFor: nil) }
        // Only the first skip of a row is logged.
        guard case .skipped(let run) = outcome, troubles.note(schedule: name, skippedFor: run) == 1 else { return }
        self.logger.warning(
            "a schedule skips its due times while its last run is open",
            metadata: ["schedule": "\(name)", "run": "\(run)"])
    }

    private func start(_ request: ScheduleStart, of name: String) async throws -> ScheduleStart.Outcome {
        guard let run = try ScheduledRun(plan: JSON.decode(JSONValue.self, from: request.plan.utf8)) else {
            return .refused("the schedule names no agent")
        }
        let created = request.created
        let due = request.due
        if let id = try await self.service.scheduledRuns.existing(run, of: name, created: created, due: due) {
            return .started(run: id)
        }
        if let deadline = request.deadline, wallClock() > deadline { return .missed }
        if request.overlap != .allow, let previous = request.previous,
            let open = try await self.service.scheduledRuns.openRun(following: previous)
        {
            if request.overlap == .skip { return .skipped(open: open) }
            guard request.overlap == .replace else { return .blocked(open: open) }
            // A run is not canceled for one that cannot start.
            try self.service.forSchedule(name).scheduledRuns.check(run, of: name)
            try await self.service.forSchedule(name).scheduledRuns.checkIsFunded(run, of: name)
            guard try await self.service.scheduledRuns.cancel(open, within: Self.cancelTimeout) else {
                return .blocked(open: open)
            }
        }
        return .started(
            run: try await self.service.forSchedule(name).scheduledRuns.start(run, of: name, created: created, due: due)
        )
    }
}

extension ScheduleService {
    /// The actors that start the runs of schedules.
    package static func starters(of engine: Engine) -> MeshExtension {
        let starter = ScheduleStarter(service: engine.service(for: .admin), logger: Logger(label: "schedule"))
        let execution = HandlerKind.Execution.hosted(starter, activationsMax: 1_024) { _ in ActorPlacement() }
        return MeshExtension(handlers: [
            HandlerKind(name: ScheduleStart.kind, execution: execution, idleTimeout: .seconds(2))
        ])
    }
}
