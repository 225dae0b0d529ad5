internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Takes the steering runs at the head of a session's queue into the running turn.
///
/// The turn first asks such a run to join, which decides a race with its cancel. The message is taken once the turn has
/// recorded it as a step: the turn's actor then removes the run from the queue, and ends it later. A run that has
/// joined without being recorded stays in the queue, and executes by itself.
struct Steering {
    /// The result of such a step. A stored format, like `JournalEntry`.
    private struct Message: Codable {
        var text: String
        var time: UInt64

        private enum CodingKeys: String, CodingKey { case text, time }
    }

    /// The turn's end sends a message to each of them. Further ones wait for the next turn.
    static let runsMax = 32

    private let sessionRun: SessionRun
    private var attempt: Attempt { self.sessionRun.attempt }

    init(_ sessionRun: SessionRun) { self.sessionRun = sessionRun }

    /// Nil unless the step has recorded a steering message.
    static func message(of step: RunHistory.Step) -> ExchangeMessage? {
        guard step.start.kind == .steer, let result = step.end?.result,
            let message = try? JSON.decode(Message.self, from: result.bytes)
        else { return nil }
        let run = String(step.start.key.dropFirst(StepKey.steeringPrefix.count))
        return ExchangeMessage(ChatMessage(.user, message.text), run: run, time: message.time)
    }

    func replay(_ runs: [String], in transcript: inout Transcript) {
        for run in runs where !transcript.own.contains(where: { $0.run == run }) {
            let step = self.attempt.recordedStep(at: StepKey.steeringPrefix + run)
            if let message = step.flatMap(Self.message) { transcript.append(message) }
        }
    }

    /// Returns the ids of the runs whose messages the transcript has got.
    func take(into transcript: inout Transcript, _ check: ContextManager.SteeringCheck) async throws -> [String] {
        guard let path = self.sessionRun.path else { return [] }
        let queue = try await self.attempt.actors.call(path, GateActor.Command.readQueue, as: [String].self).answer
        // A fork adds nothing to its session, so it would lose the messages.
        for run in queue.prefix(Self.runsMax) where self.attempt.record.isAside != true {
            guard self.attempt.record.open?.joined?.count ?? 0 < Self.runsMax, try await self.record(run, check) else {
                break
            }
            try await self.attempt.refreshOrAbandon()
        }
        // An earlier attempt, or the run that this one retries, may have recorded messages that no model has answered.
        let steps = self.attempt.history.steps.values
        let recorded = steps.filter { $0.start.kind == .steer }.sorted { $0.index < $1.index }.compactMap(Self.message)
        var runs = recorded.compactMap(\.run).filter { !self.sessionRun.notes.steered.contains($0) }
        guard !runs.isEmpty else { return [] }
        let answered = Set(steps.flatMap { $0.reply?.steered ?? [] })
        self.sessionRun.note { notes in
            runs = runs.filter { notes.steered.insert($0).inserted && !answered.contains($0) }
        }
        self.replay(runs, in: &transcript)
        return runs
    }

    /// False if the run keeps its place, and so holds back those behind it.
    private func record(_ run: String, _ check: ContextManager.SteeringCheck) async throws -> Bool {
        let key = StepKey.steeringPrefix + run
        let actors = self.attempt.actors
        guard self.attempt.recordedEnd(of: key)?.result == nil, let record = try await actors.record(of: run),
            let open = record.open
        else { return true }
        guard open.gates.all.first?.steers == true, open.ending == nil else { return false }
        guard let input = try await actors.start(ofRun: run)?.input else { return true }
        let text: String
        do { text = try await check(input, "guardrail/steer-\(run)").text } catch let error as AgentError {
            _ = try await actors.call(SystemPath.run(run), RunActor.Command.refused(error), as: Ignored.self)
            return true
        }
        let join = RunActor.Command.join(turn: self.attempt.id)
        guard try await actors.call(SystemPath.run(run), join, as: Bool.self).answer else { return false }
        let message = Message(text: text, time: record.created)
        let end = try await self.attempt.executeBeside(StepStart(key: key, kind: .steer)) { _ in
            JSONValue(encoding: message)
        }
        return end.error == nil
    }
}

extension RunStart {
    /// A turn has no way to obey the other options of a run.
    var canSteer: Bool {
        self.onBusy == .steer && self.files.isEmpty && self.earlierFiles.isEmpty
            && self.budget == nil && self.priority == 0 && self.delay == nil && self.webhooks?.isEmpty != false
            && self.providerKey == nil && self.draft == nil && self.spec == nil
            && (self.sharesSessionsSettings || self.variables.isEmpty && self.base == nil)
    }
}
