import ArgumentParser
import MeshAPI
import MeshRuns
import MeshStore

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors

/// A planted bug. Each changes an actor's turn or a worker's frames, so the engine needs no switch for it.
enum Flaw: String, CaseIterable, ExpressibleByArgument {
    /// The claim of a second node passes for a repeat of the first.
    case sharedClaim
    case ignoredLease
    case snapshotWithoutEnds
    case snapshotWithoutStarts
    case unstoredWork
    case droppedResult
    case repeatedSignal
    case repeatedDueTime
    case shortSleep
    case wideGate
    /// The node reads nothing more of an execution once it has sent `stop`.
    case unreadFrames
    /// A step with an undo executes before its start is recorded.
    case grantedUndo
    /// A cancel ends the run at once, as if it had no attempt.
    case hastyCancel
    case forgottenOnce
    case forgottenFirstTry

    /// A step is linked to the call beside its own.
    case wrongCall
    /// A command commits without the end that it carries.
    case lostJoinedEnd
    case childWithoutAccount
    /// A child's account is empty.
    case childDeniesEffects
    case rejectionApproves
    case resultWithoutID
    case rewindWithoutNote
    case failureAddsNothing
    case interruptOnlyCancels
    case steeringLosesItsText
    case retryKeepsEarlierExchange

    case unreportedKey
    /// The person gives a result without looking at the books.
    case resultWithoutEffect
    case unmarkedHiddenInput
    case callForNextOrder
    case runInDigest
    case nobodySettles

    /// The worker does not get the keys of a step's earlier tries.
    case forgottenRequests
    /// A cancel leaves a failed run as it is.
    case idleCancel
    /// The nodes take the mesh for upgraded while it is not.
    case earlyFormats

    var subject: Subject {
        if Promise.ofTries.contains(self.promise) { return .tries }
        if Promise.ofRetries.contains(self.promise) { return .retries }
        return Promise.ofConversations.contains(self.promise) ? .conversations : .programs
    }

    /// That of the seeds in which the bug can show.
    var cast: World.Cast {
        switch self {
        case .unreadFrames: .oldWorkers
        case .grantedUndo, .hastyCancel, .forgottenOnce, .forgottenFirstTry: .workers
        default: .nodes
        }
    }

    var promise: Promise {
        switch self {
        case .sharedClaim: .oneExecutor
        case .ignoredLease: .fencing
        case .snapshotWithoutEnds: .recordedOnce
        case .snapshotWithoutStarts: .once
        case .unstoredWork: .everyRunEnds
        case .droppedResult: .results
        case .repeatedSignal: .signals
        case .repeatedDueTime: .dueTimes
        case .shortSleep: .sleeps
        case .wideGate: .gates
        case .unreadFrames, .grantedUndo: .undo
        case .hastyCancel: .cancel
        case .forgottenOnce: .once
        case .forgottenFirstTry: .idempotencyKeys
        case .wrongCall: .ownResults
        case .lostJoinedEnd: .recordedFirst
        case .childWithoutAccount: .accounts
        case .childDeniesEffects, .failureAddsNothing: .knownEffects
        case .rejectionApproves: .approvals
        case .resultWithoutID: .validRequests
        case .rewindWithoutNote: .rewinds
        case .interruptOnlyCancels, .steeringLosesItsText, .retryKeepsEarlierExchange: .messages
        case .unreportedKey: .noRepeats
        case .resultWithoutEffect: .noLosses
        case .unmarkedHiddenInput: .ownOutcomes
        case .callForNextOrder: .askedFor
        case .runInDigest: .noQuestions
        case .nobodySettles: .wayOn
        case .forgottenRequests: .keptAnswers
        case .idleCancel: .lateUndo
        case .earlyFormats: .versionGate
        }
    }

    func change(_ body: inout [UInt8], _ state: inout ActorState) {
        guard self.subject != .conversations else { return self.change(inConversation: &body) }
        typealias Command = RunActor.Command
        switch (self, try? JSON.decode(Command.self, from: body)) {
        case (.sharedClaim, .claim(let dispatch, let token, let host, _, _)):
            guard var record = try? JSON.decode(RunRecord.self, from: state[RunActor.recordKey] ?? []),
                record.open?.dispatch == dispatch
            else { return }
            record.open?.changeClaim { ($0.token, $0.host) = (token, host) }
            state[RunActor.recordKey] = JSON.encode(record)
        case (.hastyCancel, .cancel):
            guard var record = try? JSON.decode(RunRecord.self, from: state[RunActor.recordKey] ?? []),
                record.open?.claim != nil, record.open?.hasUndo == false, record.open?.ending == nil
            else { return }
            record.open?.phase = .queued(due: nil, wasParked: false)
            record.attempts = 0
            state[RunActor.recordKey] = JSON.encode(record)
        case (.ignoredLease, .release(let token, .silent)):
            body = JSON.encode(Command.release(token: token, .interrupted))
        case (.droppedResult, .end(let attempt, let step)):
            body = JSON.encode(Command.end(attempt: attempt, step: StepEnd(key: step.key)))
        case (.repeatedSignal, .signal(let signal, _)): body = JSON.encode(Command.signal(signal, token: randomID()))
        case (.shortSleep, .begin(let attempt, let ordinal, let step, .sleep(let length))):
            body = JSON.encode(
                Command.begin(attempt: attempt, ordinal: ordinal, step: step, wait: .sleep(milliseconds: length / 2)))
        case (.wideGate, nil):
            guard case .enter(let run, _, _, _, _, _, _, _) = try? JSON.decode(GateActor.Command.self, from: body)
            else {
                return
            }
            body = JSON.encode(GateActor.Command.enter(run: run, capacity: 2))
        default: break
        }
    }

    func change(_ answer: inout TurnAnswer) {
        if self == .unstoredWork { answer.partitionChanges = [] }
        guard self == .snapshotWithoutEnds || self == .snapshotWithoutStarts else { return }
        let lines = Lines.split(answer.reply).map { line in
            switch (self, try? JSON.decode(JournalEntry.self, from: line)) {
            case (.snapshotWithoutEnds, .ended(let end)) where end.result != nil:
                JSON.encode(JournalEntry.settled(questions: []))
            case (.snapshotWithoutStarts, .began(let start)) where start.isWait != true:
                JSON.encode(JournalEntry.settled(questions: []))
            default: line
            }
        }
        answer.reply = Array(lines.joined(separator: [0x0A]))
    }

    func change(_ step: inout WorkerFrame.Step) {
        if self == .forgottenOnce { step.once = nil }
        if self == .forgottenFirstTry { step.of = nil }
    }

    /// Each try of the schedule's starter gives its run another id.
    func change(hosted body: inout [UInt8]) {
        guard self == .repeatedDueTime, var start = try? JSON.decode(ScheduleStart.self, from: body) else { return }
        start.created = UInt64(Scheduler.shared.now)
        body = JSON.encode(start)
    }
}
