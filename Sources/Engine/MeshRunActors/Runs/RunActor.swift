package import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshRuns
package import MeshStore
package import MeshWorkers
package import MeshWorkspaces

/// Owns one run: its status and its journal. It never waits, so it answers while a step is executing.
package struct RunActor: CommandActor {
    package indirect enum Command: Codable, Sendable {
        // From clients.
        /// Answers an `Admission`, and the snapshot if it has recorded the request's claim.
        case start(RunRequest)
        /// Answers the `RunRecord`, or null, and the journal from an index.
        case read(from: Int?, bytes: Int? = nil)
        case watch(node: String)
        /// Ends the step of an open question.
        case answer(StepEnd, audit: AuditEntry? = nil)
        /// An entry follows the answer if the run has not ended at once.
        case cancel
        /// Like `cancel`, and the session keeps the message of a run that has not begun.
        case interrupt
        /// Stops the run like a cancel, but with an error.
        case fail(AgentError)
        /// Ends a run that is undoing its steps.
        case skipUndo
        case delete
        /// Answers the webhooks after the change.
        case webhooks(put: RunWebhook?, remove: String?)
        /// Answers a `SignalReceipt`.
        case signal(RunSignal, token: String)
        /// Appends the entries to a retry's journal, if that has this length.
        case copy(from: Int)
        /// Makes a retry this run's successor, unless `progress` has changed. Answers whether it is.
        case handOver(to: String, progress: Int)
        /// Lets a retry begin. The signals that wait for it follow as an entry.
        case takeOver
        /// Also for a run that has ended.
        case warn(RunWarning)
        /// The latest value that the attempt's function has reported.
        case progress(attempt: Int, RawJSON)

        // From attempts. These answer a `Verdict`.
        /// The definition and the snapshot follow the verdict.
        case claim(dispatch: Int, token: String, host: String, node: String, code: WorkerVersion? = nil)
        /// Like `claim`, for a run that is closing. It completes a cancel, so a leader that is low on disk takes it.
        case claimClosing(dispatch: Int, token: String, host: String, node: String)
        /// Extends the lease to at least this time from now.
        case renew(attempt: Int, milliseconds: UInt64)
        /// The attempt has ended without finishing or parking the run.
        case release(token: String, Release)
        /// `ordinal` counts the steps that this attempt begins, so that a repeated message is recognized.
        case begin(attempt: Int, ordinal: Int, step: StepStart, wait: Wait?)
        case end(attempt: Int, step: StepEnd)
        /// Ends a step, and begins it first unless `begin` has arrived. It has lasted for `milliseconds`.
        case record(attempt: Int, ordinal: Int, start: StepStart, end: StepEnd, milliseconds: UInt64)
        /// Adds a retry's parting, or a question with an earlier answer.
        case append(attempt: Int, ordinal: Int, [JournalEntry])
        /// Gives a run without a session the files of its base.
        case beginWorkspace(attempt: Int, SnapshotHold)
        /// Records a network write of a step in progress, or its answer. A run that is stopping declines a new write.
        case write(attempt: Int, step: String, write: NetworkWrite)
        /// An `end` or a `record`, and the next command, whose verdict it answers.
        case joined(end: Command, next: Command)
        case cancelWait(attempt: Int, key: String)
        /// Nil ends the step's wait.
        case awaitProvider(attempt: Int, key: String, ProviderWaits.Call?)
        /// Records a step that has received the signal as canceled, and puts the signal back in the queue.
        case returnSignal(attempt: Int, key: String, RunSignal)
        /// `entries` is the length of the journal that the attempt has seen. A `RunStall` may follow as an entry.
        case park(attempt: Int, entries: Int, stall: String?, step: String? = nil)
        /// The exchange for the session follows as an entry.
        case finish(attempt: Int, end: RunEnd, next: RunRequest? = nil)

        // These commands are for steering.
        /// Answers whether this turn may take the run's message.
        case join(turn: String)
        /// The turn that has taken the message has ended like this.
        case turnEnded(String, RunEnd)
        /// To a turn, which sends `leftOut` to that run: the session has admitted it.
        case passOn(to: String, gate: String, history: Int)
        case leftOut(gate: String, history: Int)

        // From other actors, and from timers.
        /// `user` is the session's end user.
        case admitted(gate: String, history: Int, user: String? = nil)
        case refused(AgentError)
        case indexed(slot: Int)
        /// `isKnown` says that the child has handed this end to the attempt directly.
        case waitEnded(StepEnd, isKnown: Bool? = nil)
        /// Ends the step of an actor's call, whose reply had to be stored as a blob first.
        case actorAnswered(ActorMessage.Ticket, StepEnd)
        /// To a retry that takes over from an open run.
        case adopt(RunCallbacks)
        /// Whether the child of this step waits for a provider.
        case throttled(step: String, Bool)
        case asked(Question)
        case settled(questions: [String])
        case spent(Usage)
        /// A descendant has begun this much.
        case counted(StepCount)
        /// Its agent's `rate` or `max_concurrency` may have changed.
        case reviewLimits
        case timedOut, clockRanOut, delayEnded
        case stopOverdue
        case retryStalled
        /// A stalled run tries the first of these, and forgets that it has tried the others.
        case tryCode([WorkerVersion])
        case undoOverdue
        /// Removes a retry that has not begun.
        case discard
        /// To the first run of a lineage.
        case succeeded(by: String, isOpen: Bool)
        case expired
    }

    package enum Wait: Codable, Sendable {
        indirect case child(RunRequest)
        /// The step's child exists already, on hold.
        case heldChild
        /// Likewise, and it takes over from an earlier run.
        indirect case retriedChild(RunFork.Child)
        case sleep(milliseconds: UInt64)
        case question(prompt: String, schema: JSONValue, timeout: UInt64?, approvers: Approvers? = nil)
        case signal(name: String, timeout: UInt64?)
        indirect case actor(ActorMessage)
    }

    package enum Release: String, Codable, Sendable {
        /// For a drain. It does not count as a failure.
        case yielded
        /// The attempt goes on, but its node is stopping. It does not count as a failure.
        case draining = "excused"
        case interrupted
        /// Its node does not answer, and may still execute it. Declined while its lease lasts.
        case silent
    }

    /// On the wire it is a Boolean that says whether the run is new, or null.
    package enum Admission: Codable, Sendable {
        case started, repeated, backlogIsFull

        package init(from decoder: any Decoder) throws {
            self = try Bool?(from: decoder).map { $0 ? .started : .repeated } ?? .backlogIsFull
        }

        package func encode(to encoder: any Encoder) throws {
            let isNew: Bool? = self == .backlogIsFull ? nil : self == .started
            try isNew.encode(to: encoder)
        }
    }

    package enum Verdict: Codable, Equatable, Sendable {
        case accepted(attempt: Int)
        /// The attempt goes on, but this request was not carried out.
        case declined
        /// Another attempt has taken over, or the run has ended.
        case stale
    }

    package static let recordKey = "run"
    static let definitionKey = "definition"

    package let host: any RunActorHost

    package init(host: any RunActorHost) { self.host = host }

    /// Its one read is short, and the commands of steps should not be decoded twice.
    package var readBytesMax: Int { 64 }

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func demand(of command: Command) -> MessageDemand {
        switch command {
        case .watch, .cancel, .interrupt, .skipUndo, .delete, .webhooks(nil, _): .nothing
        case .claimClosing: .nothing
        case .joined(_, let next): self.demand(of: next)
        case .finish(_, let end, _) where end.error == .canceled: .nothing
        case .start, .signal, .copy, .webhooks: .newWork
        default: .progress
        }
    }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        if case .read(let index, let bytes) = command {
            let lines = turn.snapshot(from: index, bytesMax: bytes ?? SegmentedLog.pageBytesMax)
            turn.answer.reply = Lines.join(line: lines[0], lines.dropFirst())
            return
        }
        if case .passOn(let run, let gate, let history) = command, SystemPath.isSegment(run) {
            turn.tell(SystemPath.run(run), Command.leftOut(gate: gate, history: history))
            return turn.reply(true)
        }
        let recent = self.host.recentRecords.take(of: turn.runID, storedAs: turn.state[Self.recordKey])
        if let record = try recent == nil ? turn.load(Self.recordKey, as: RunRecord.self) : recent {
            var run = RunMachine(record, turn, self.host)
            try run.handle(command)
            turn = run.commit()
            return
        }
        switch command {
        case .start(let request): turn = try RunMachine.start(request, turn, self.host)
        case .claim, .renew, .release, .begin, .end, .record, .cancelWait, .awaitProvider, .returnSignal, .park,
            .finish, .claimClosing, .beginWorkspace, .write, .joined, .append:
            turn.reply(Verdict.stale)
        case .admitted(let gate, _, _), .leftOut(let gate, _): turn.leave(Gate(path: gate, capacity: 1))
        case .indexed(let slot): turn.updateIndex(slot, nil)
        case .signal: turn.reply(SignalReceipt.noRun)
        case .actorAnswered(_, let end): turn.release(end.blob)
        case .adopt(let callbacks):
            callbacks.send(.failure(AgentError(.canceled, "the retry of the run did not begin")), in: &turn)
        case .handOver(let retry, _):
            turn.tell(SystemPath.run(retry), Command.takeOver)
            turn.reply(true)
        case .webhooks: turn.reply([RunWebhook]())
        default: turn.reply(false)
        }
    }

    /// A run that has ended, or is gone, ignores the outcome.
    package func heard(_ outcome: Outcome, for call: [UInt8], in turn: inout ActorTurn) throws(MeshError) {
        guard let ticket = try? JSON.decode(ActorMessage.Ticket.self, from: call) else { return }
        let recent = self.host.recentRecords.take(of: turn.runID, storedAs: turn.state[Self.recordKey])
        guard let record = try recent == nil ? turn.load(Self.recordKey, as: RunRecord.self) : recent else { return }
        var run = RunMachine(record, turn, self.host)
        run.receive(outcome, for: ticket)
        turn = run.commit()
    }

    package func answered(_ reference: String, in turn: inout ActorTurn) throws(MeshError) {
        guard let dispatch = Int(reference), let record = try turn.load(Self.recordKey, as: RunRecord.self) else {
            return
        }
        var run = RunMachine(record, turn, self.host)
        run.attemptActorAnswered(dispatch: dispatch)
        turn = run.commit()
    }
}

extension ActorTurn {
    /// The last segment of a run actor's path.
    package var runID: String {
        let path = self.path.description.utf8
        let start = path.lastIndex(of: UInt8(ascii: "/")).map(path.index(after:)) ?? path.startIndex
        return String(self.path.description[start...])
    }

    /// The stored record, and the entries of the journal from `index`.
    func snapshot(from index: Int? = 0, bytesMax: Int) -> [[UInt8]] {
        guard let record = self.state[RunActor.recordKey] else { return [RawJSON.null.bytes] }
        return [record] + SegmentedLog.page(from: index, in: self.state, bytesMax: bytesMax)
    }

    mutating func leave(
        _ gate: Gate, exchange: [[UInt8]] = [], files: [FileChange]? = nil, usage: Usage? = nil, attached: Blob? = nil,
        change: EntryChange? = nil, snapshot: SnapshotHold? = nil, callers: [SessionTrace]? = nil
    ) {
        if let path = gate.actor {
            self.tell(
                path,
                GateActor.Command.leave(
                    run: self.runID, files: files, usage: usage, attached: attached, change: change, snapshot: snapshot,
                    callers: callers),
                entries: exchange)
        }
    }
}
