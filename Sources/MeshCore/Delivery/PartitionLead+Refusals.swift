/// A message that is not taken, unless its idempotency key stands for one that was.
struct RefusedRequest: Sendable {
    static let countMax = 1_024

    var id: MessageID
    var path: ActorPath
    var key: Fingerprint
    var body: Fingerprint
    var error: MeshError
}

// Under an idempotency key a message that is not taken may be one that was accepted before, and then it is answered as that. Only
// the table of keys knows, which is on the disk.
extension PartitionLead {
    /// One that was not admitted.
    mutating func refuse(_ request: MessageRequest, _ error: MeshError, at now: Instant, into effects: inout Effects) {
        var error = error
        let message = request.letter.envelope.message
        if message.idempotency != nil, request.delivery == .durable, error.accepted == .no {
            if self.waiters.accepted(message.id) == nil {
                self.addWaiter(of: request, accepted: .unknown, at: now)
                return self.rejectUnlessKnown(request.letter, error, into: &effects)
            }
            error.accepted = .unknown
        }
        effects.put(.answer(request.requester, .outcome(message.id, .failed(error))))
    }

    /// One that was admitted, and does not get into the log.
    mutating func refuse(_ arrival: Arrival, _ error: MeshError, into effects: inout Effects) {
        self.settle(arrival)
        // Routers bring it to the next leader, and should not wait for this one's disk.
        guard error.code != .unavailable else { return self.reject(arrival.id, error, into: &effects) }
        self.rejectUnlessKnown(arrival.letter, error, into: &effects)
    }

    private mutating func rejectUnlessKnown(_ letter: Letter, _ error: MeshError, into effects: inout Effects) {
        let message = letter.envelope.message
        guard let key = message.idempotency else { return self.reject(message.id, error, into: &effects) }
        guard self.refused.count < RefusedRequest.countMax else {
            var error = error
            error.accepted = .unknown
            return self.reject(message.id, error, into: &effects)
        }
        self.waiters.note(.unknown, of: message.id)
        self.refused.append(
            RefusedRequest(
                id: message.id, path: letter.path, key: key, body: Fingerprint(of: message.body), error: error))
        self.lookUpRefused(into: &effects)
    }

    /// One read at a time, for all that were refused meanwhile: who is refused must not keep the disk from those who are not.
    private mutating func lookUpRefused(into effects: inout Effects) {
        guard !self.isLookingUp, !self.refused.isEmpty else { return }
        self.isLookingUp = true
        for place in self.refused.indices where self.keysUnderWay[self.refused[place].key] != nil {
            self.refused[place].error.accepted = .unknown
        }
        let keys = self.refused.map(\.key)
        let reads = (keys.map(PartitionKeys.idempotencyKey) + keys.map(PartitionKeys.longReply)).map(StateRead.key)
        self.questions.read(reads, for: .keys(self.refused), into: &effects)
        self.refused = []
    }

    mutating func lookedUp(
        _ refused: [RefusedRequest], _ answers: [[StorageEntry]], over state: PartitionState,
        into effects: inout Effects
    ) {
        self.isLookingUp = false
        for (request, (entries, longReply)) in zip(refused, zip(answers, answers.dropFirst(refused.count))) {
            var record = entries.first.flatMap { try? IdempotencyRecord(decoding: $0.value) }
            if let reply = longReply.first { record?.outcome = .reply(reply.value) }
            if let known = record?.verdict(on: request.body, over: state) {
                self.answer(request.id, at: request.path, known, over: state, into: &effects)
            } else {
                var error = request.error
                if record != nil || self.keysUnderWay[request.key] != nil { error.accepted = .unknown }
                self.reject(request.id, error, into: &effects)
            }
        }
        self.lookUpRefused(into: &effects)
    }
}

extension IdempotencyRecord {
    /// Its message may have ended since this was read. Nil: it expired, and the key is no longer its.
    fileprivate func verdict(on body: Fingerprint, over state: PartitionState) -> EnqueueOutcome? {
        let outcome = self.outcome ?? state.outcome(of: self.id)
        if self.outcome == nil, case .failed(let error) = outcome, error.code == .deadlineExceeded { return nil }
        guard self.body == body else { return .conflict(with: self.id) }
        return .duplicate(of: self.id, outcome.map { .finished($0) } ?? .waiting)
    }
}
