internal import MeshAPI
package import MeshCore
public import MeshJournal
package import MeshRunActors
internal import MeshStore

/// Admits a new message to a session that may have an open run.
package struct SessionQueue: CallerService {
    package let service: AgentService

    /// Starts the run if its session is idle. Otherwise it throws unless the session takes the message.
    func startOrCheck(_ start: RunStart, _ request: RunRequest, as id: String, at path: ActorPath) async throws
        -> IdleSessionStart.Outcome
    {
        var outcome = IdleSessionStart.Outcome.declined
        if start.onBusy == .queue || start.onBusy == .steer {
            outcome = await IdleSessionStart(engine: self.engine).start(
                request, as: id, in: path, for: self.service.endUser(start.user),
                mayRepeat: start.id != nil || start.idempotencyKey != nil)
        }
        guard outcome != .started else { return outcome }
        do { try await self.checkSessionTakes(start, as: id, at: path) } catch let error as MeshError
            where outcome == .unknown && error.code != .conflict
        {
            throw error.afterPossibleStart(of: id)
        } catch is InputRequired where outcome == .unknown {
            // The leader may still start the run, so the message is neither refused nor taken for an answer.
            let error = MeshError(.unavailable, "the session's leader has not answered", retryAfter: .seconds(1))
            throw error.afterPossibleStart(of: id)
        }
        return outcome
    }

    /// A session takes no message of another user, and none while its run needs input or its queue is full.
    private func checkSessionTakes(_ start: RunStart, as id: String, at path: ActorPath) async throws {
        let gate = try await self.gate(at: path)
        let onBusy = start.onBusy
        if let user = gate.user?.name {
            guard start.user ?? (self.caller.browser == nil ? user : nil) == user else {
                throw MeshError.sessionOfAnotherUser
            }
            if start.user == nil, self.caller.userTokensPerDay != nil, try await self.service.record(of: id) == nil {
                try await self.service.budgets.checkBudget(of: user)
            }
        }
        if gate.waitingCount >= GateActor.sessionWaitingMax, try await self.service.record(of: id) == nil {
            throw MeshError(
                .overloaded, "\(gate.waitingCount) runs already wait for this session",
                hint: "try again when some have ended", retryAfter: .seconds(5))
        }
        guard onBusy != .interrupt, !start.isNeverResent, let running = gate.running.first, running != id,
            !gate.waiting.contains(id)
        else {
            return
        }
        let open = try await self.service.record(of: running)?.open
        guard open?.questions != nil || onBusy == .reject, try await self.service.record(of: id) == nil else { return }
        if open?.questions != nil, let run = try await self.service.find(running)?.view, run.question != nil {
            throw InputRequired(run: run)
        }
        guard onBusy == .reject else { return }
        guard open == nil else { throw MeshError.sessionIsBusy(with: running) }
        // The session hears a moment later that its run has ended.
        var backoff = PollBackoff(for: .seconds(5))
        while try await self.gate(at: path).running.contains(running), try await backoff.wait() {}
    }

    /// Returns once the run has its place in the session.
    func enter(_ session: ActorPath, with start: RunStart, as id: String) async throws {
        guard start.onBusy != .reject else { return try await self.awaitAdmission(of: id) }
        let command = GateActor.Command.enter(
            run: id, capacity: 1, user: self.service.endUser(start.user), owner: self.caller.id)
        _ = try await self.actors.call(session, command, as: Ignored.self)
        guard start.onBusy == .interrupt else { return }
        // Newest first, so that none of them begins.
        for run in try await self.runs(aheadOf: id, in: session).reversed() {
            _ = try await self.actors.call(SystemPath.run(run), RunActor.Command.interrupt, as: Ignored.self)
        }
    }

    /// Returns once a retry that has begun has its place in its session, so that no later message overtakes it.
    func enter(retry id: String) async throws {
        var backoff = PollBackoff(for: .seconds(5))
        var record = try await self.actors.record(of: id)
        while record?.open?.hold != nil, try await backoff.wait() { record = try await self.actors.record(of: id) }
        guard let record, let gate = record.open?.awaitedGate, gate.isSession, gate.rejects != true,
            let session = gate.actor
        else { return }
        let command = GateActor.Command.enter(run: id, capacity: 1, user: record.endUser, owner: record.owner)
        _ = try await self.actors.call(session, command, as: Ignored.self)
    }

    /// The session may admit runs between two readings. They only move forward, so the queue must be read first.
    private func runs(aheadOf id: String, in session: ActorPath) async throws -> [String] {
        let queue = try await self.queue(at: session)
        guard let place = queue.firstIndex(of: id) else { return [] }
        let running = try await self.gate(at: session).running
        // Once this run has been admitted, the running one may be a later message.
        guard try await self.queue(at: session).contains(id) else { return [] }
        return running.filter { !queue.contains($0) } + queue[..<place]
    }

    private func queue(at path: ActorPath) async throws -> [String] {
        try await self.actors.call(path, GateActor.Command.readQueue, as: [String].self).answer
    }

    /// The gate decides between two messages that have both found the session free.
    private func awaitAdmission(of id: String) async throws {
        var backoff = PollBackoff(for: .seconds(10))
        while try await self.actors.record(of: id)?.open?.gates.admitted == 0, try await backoff.wait() {}
        guard let run = try await self.service.find(id, detail: .none), run.attempt == nil, let error = run.end?.error,
            error.has(.conflict)
        else { return }
        try await self.service.delete(id)
        throw MeshError(.conflict, error.message, hint: error.hint)
    }

    package func gate(at path: ActorPath) async throws -> GateActor.Record {
        try await self.actors.call(path, GateActor.Command.read(from: nil), as: GateActor.Record.self).answer
    }
}

/// A session's run waits for an answer, so the session takes no new message.
public struct InputRequired: Error {
    public var run: RunView
}
