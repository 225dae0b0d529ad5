internal import MeshCore
internal import MeshRaft

/// Answers the clients that wait for the acceptance or the outcome of a message.
struct Callers {
    typealias Effects = PartitionLead.Effects

    private let partition: Partition
    private let limits: LeadLimits
    private var waiters = Waiters()
    /// Refused messages whose keys are still to be looked up.
    private var refused: [RefusedRequest] = []
    private var isLookingUp = false

    init(of partition: Partition, limits: LeadLimits) {
        self.partition = partition
        self.limits = limits
    }

    var count: Int { self.waiters.count }
    var nextWake: Instant? { self.waiters.nextDue }

    /// Whether the message is in the log; nil if no caller waits for it.
    func acceptance(of id: MessageID) -> MeshError.Accepted? { self.waiters.accepted(id) }

    /// The messages of an actor that are in the log, and whose outcome a caller waits for.
    func awaited(at path: ActorPath) -> [MessageID] { self.waiters.accepted(at: path) }

    // MARK: Requests

    mutating func add(_ request: MessageRequest, accepted: MeshError.Accepted, at now: Instant) {
        let waiter = Waiters.Waiter(
            requester: request.requester, wantsOutcome: request.letter.envelope.kind == .ask,
            until: now + min(request.waitLimit, self.limits.waitLimit))
        self.waiters.add(waiter, for: request.letter.envelope.message.id, at: request.letter.path, accepted: accepted)
    }

    /// Returns true if the same message is already in progress. Both callers then hear of that one.
    mutating func join(_ request: MessageRequest, at now: Instant, into effects: inout Effects) throws(MeshError)
        -> Bool
    {
        let id = request.letter.envelope.message.id
        guard let accepted = self.waiters.accepted(id) else { return false }
        if accepted == .yes { effects.put(.answer(request.requester, .accepted(id))) }
        guard request.letter.envelope.kind == .ask || accepted != .yes else { return true }
        guard self.waiters.count(of: id) < self.limits.waitersPerMessageMax else {
            throw MeshError(
                .overloaded, "\(self.limits.waitersPerMessageMax) requests wait for this message already",
                accepted: accepted, retryAfter: self.limits.overloadPause)
        }
        self.add(request, accepted: accepted, at: now)
        return true
    }

    /// The message is on its way to the log or to a handler, so a failure can no longer say that it had no effect.
    func mayTakeEffect(_ id: MessageID) { self.waiters.note(.unknown, of: id) }

    /// A worker gets the message before the log. Whatever refuses it later, nobody is told that it was not accepted.
    func noteSeen(_ id: MessageID) { self.waiters.noteSeen(id) }

    // MARK: Answers

    /// The message is committed, or in memory if it is ephemeral.
    mutating func accept(_ id: MessageID, into effects: inout Effects) {
        self.waiters.accept(id) { effects.put(.answer($0, .accepted(id))) }
    }

    /// The message has ended. If it was a repeat, the outcome is that of `original`.
    mutating func finish(
        _ id: MessageID, _ outcome: Outcome, of original: MessageID? = nil, at position: EventPosition? = nil,
        into effects: inout Effects
    ) {
        let named = original ?? id
        for waiter in self.waiters.finish(id) {
            let answer = waiter.wantsOutcome ? PartitionAnswer(outcome, of: named, at: position) : .accepted(named)
            effects.put(.answer(waiter.requester, answer))
        }
    }

    /// Gives the error to every caller, also to those that wait only for the acceptance.
    mutating func reject(_ id: MessageID, _ error: MeshError, into effects: inout Effects) {
        var error = error
        if error.accepted == .no, self.waiters.wasSeen(id) { error.accepted = .unknown }
        self.answerAll(id, .outcome(id, .failed(error)), into: &effects)
    }

    private mutating func answerAll(_ id: MessageID, _ answer: PartitionAnswer, into effects: inout Effects) {
        for waiter in self.waiters.finish(id) { effects.put(.answer(waiter.requester, answer)) }
    }

    /// Answers the callers of a message by the outcome of its `enqueue` command.
    mutating func answer(
        _ id: MessageID, at path: ActorPath, _ outcome: EnqueueOutcome, over state: PartitionState,
        into effects: inout Effects
    ) {
        switch outcome {
        case .accepted, .delayed: self.accept(id, into: &effects)
        case .duplicate(let original, .finished(let outcome)): self.finish(id, outcome, of: original, into: &effects)
        case .duplicate(let original, .replied(let body, let position)):
            self.finish(id, .reply(body), of: original, at: position, into: &effects)
        case .duplicate(let original, .unknown)
        where state.outcome(of: original) != nil || state.actor(path)?.isBusy != true:
            let lost = MeshError(
                .unavailable, "the message was accepted before; its outcome was not kept", accepted: .yes)
            self.finish(id, .failed(lost), of: original, into: &effects)
        case .duplicate(let original, .waiting), .duplicate(let original, .unknown):
            // An unknown original may be among the actor's waiting messages. If it is not, its callers time out.
            self.waiters.accept(id) { effects.put(.answer($0, .accepted(original))) }
            self.waiters.redirect(id, to: original, at: path)
        case .conflict:
            let error = MeshError(
                .conflict, "this idempotency key was used at \(path) with another body",
                hint: "use a new key for a new message")
            self.reject(id, error, into: &effects)
        case .slotReused:
            let error = MeshError(
                .conflict,
                "the slot of this idempotency key has been used for another message, so its outcome is no longer kept",
                hint: "use a new key for a new message; keys of the form ~CLIENT.SLOT.NUMBER belong to one client",
                accepted: .unknown)
            self.reject(id, error, into: &effects)
        case .slotRequired: self.reject(id, .slotRequired, into: &effects)
        case .sessionExpired: self.answerAll(id, .sessionExpired(id), into: &effects)
        case .outOfOrder(let expected): self.answerAll(id, .outOfOrder(id, expected: expected), into: &effects)
        case .keyTableFull:
            let error = MeshError(
                .overloaded, "\(self.partition) has reached its limit of idempotency keys",
                hint: "send without a key, or wait until older ones expire", retryAfter: self.limits.overloadPause * 60)
            self.reject(id, error, into: &effects)
        }
    }

    /// The first message under a key has expired untried. A repeat has a deadline of its own, so its router sends it again.
    mutating func sendBackRepetitions(of id: MessageID, at path: ActorPath, into effects: inout Effects) {
        if self.limits.planted(.repetitionExpiresWithFirst) { return }
        for waiter in self.waiters.takeRepetitions(of: id) {
            let error = MeshError(
                .unavailable, "the first message to \(path) under this idempotency key expired before its turn",
                hint: "send it again under the same key", retryAfter: self.limits.leaderPause)
            effects.put(.answer(waiter.requester, .outcome(id, .failed(error))))
        }
    }

    /// Answers the callers whose deadline has passed. `obstacle` says why an actor cannot run, if it cannot.
    mutating func expire(at now: Instant, obstacle: (ActorPath) -> String?, into effects: inout Effects) {
        for (id, path, requester, accepted) in self.waiters.expire(at: now) {
            let reason = obstacle(path).map { ": \($0)" } ?? ""
            // A message that is not in the log yet may get there after this answer.
            let error = MeshError(
                .deadlineExceeded, "no outcome of the message to \(path) before the deadline\(reason)",
                accepted: accepted == .no ? .unknown : accepted)
            effects.put(.answer(requester, .outcome(id, .failed(error))))
        }
    }

    /// Sends every caller to the next leader, with what is known of its message.
    mutating func resign(into effects: inout Effects) {
        for id in self.waiters.messages {
            let place = self.waiters.path(of: id).map { "\($0)" } ?? "\(self.partition)"
            let accepted = self.waiters.accepted(id) ?? .unknown
            let hint =
                switch accepted {
                case .no: "send it again"
                case .yes: "ask for its outcome under the same message id"
                case .unknown: "send it again under the same session number or idempotency key"
                }
            let error = MeshError(
                .unavailable, "the leader for \(place) has changed", hint: hint, accepted: accepted,
                retryAfter: self.limits.leaderPause)
            self.reject(id, error, into: &effects)
        }
    }

    // MARK: Refusals

    /// Refuses a message that was not admitted.
    mutating func refuse(_ request: MessageRequest, _ error: MeshError, at now: Instant, into effects: inout Effects) {
        var error = error
        let message = request.letter.envelope.message
        if message.idempotency != nil, request.delivery == .durable, error.accepted == .no {
            if self.waiters.accepted(message.id) == nil {
                self.add(request, accepted: .unknown, at: now)
                return self.rejectUnlessKnown(request.letter, error, into: &effects)
            }
            error.accepted = .unknown
        }
        effects.put(.answer(request.requester, .outcome(message.id, .failed(error))))
    }

    /// A message with an idempotency key may repeat one that was accepted, and is then answered like that one. Only the
    /// disk has the keys, so its callers wait for `nextLookup`.
    mutating func rejectUnlessKnown(_ letter: Letter, _ error: MeshError, into effects: inout Effects) {
        let message = letter.envelope.message
        guard let key = message.idempotency else { return self.reject(message.id, error, into: &effects) }
        guard self.refused.count < RefusedRequest.countMax else {
            var error = error
            error.accepted = .unknown
            return self.reject(message.id, error, into: &effects)
        }
        self.mayTakeEffect(message.id)
        self.refused.append(
            RefusedRequest(
                id: message.id, path: letter.path, key: key, slot: letter.envelope.slot,
                body: Fingerprint(of: message.body), error: error))
    }

    /// Returns the refused messages to look up now. There is one lookup at a time, so that refused messages cannot keep
    /// the disk from accepted ones.
    mutating func nextLookup(beside intake: Intake) -> [RefusedRequest]? {
        guard !self.isLookingUp, !self.refused.isEmpty else { return nil }
        self.isLookingUp = true
        defer { self.refused = [] }
        return self.refused.map { request in
            var request = request
            if intake.has(request.key) { request.error.accepted = .unknown }
            return request
        }
    }

    /// `answers` are those of `RefusedRequest.reads(for:)`.
    mutating func lookedUp(
        _ refused: [RefusedRequest], _ answers: [[StorageEntry]], over state: PartitionState, beside intake: Intake,
        into effects: inout Effects
    ) {
        self.isLookingUp = false
        for (request, record) in zip(refused, RefusedRequest.records(of: refused, in: answers)) {
            if let known = record.flatMap({ request.verdict(by: $0, over: state) }) {
                self.answer(request.id, at: request.path, known, over: state, into: &effects)
            } else {
                var error = request.error
                if record != nil || intake.has(request.key) { error.accepted = .unknown }
                self.reject(request.id, error, into: &effects)
            }
        }
    }
}
