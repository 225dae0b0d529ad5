internal import DequeModule
internal import MeshCore
internal import MeshRaft

// The life of an activation: find a host, read the actor's state, have it granted, and end it.
extension PartitionLead {
    private static let notStarted = "its handler has not started; 'meshnode actors --stuck' says why"

    mutating func activate(
        _ path: ActorPath, over state: PartitionState, in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path] else { return }
        if slot.waitingSince == nil { slot.waitingSince = context.now }
        guard self.capacity.beginActivation(of: path) else { return self.evictIdle(into: &effects) }
        let id = ActivationID(term: self.term, number: self.questions.number())
        slot.askedKind = slot.kind
        (slot.mustRestart, slot.isParked) = (false, false)
        slot.queuedAs = nil
        guard slot.kind.isPlaced else {
            return self.load(path, as: id, on: self.host, over: state, in: context, into: &effects)
        }
        let until = context.now + self.limits.placementTimeout
        self.slots[path]?.phase = .placing(id, until: until)
        self.pauses.add(path, due: until)
        self.placements[id] = path
        let holder = slot.kind.isMobile ? self.inheritedHolder(state.actor(path), in: context) : nil
        effects.put(.place(PlacementQuery(id: id, path: path, holder: holder, revision: slot.kind.revision)))
    }

    /// Where an earlier leader had the actor run, unless that came to an end.
    private func inheritedHolder(_ record: ActorRecord?, in context: LeadContext) -> Host? {
        guard let holder = record?.holder, !holder.hasEnded, holder.token.incarnation == context.incarnation,
            holder.token.index <= self.inherited
        else { return nil }
        return Host(node: holder.host, boot: holder.boot)
    }

    mutating func placed(
        _ id: ActivationID, _ placed: PartitionRequest.Placed, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        guard let path = self.placements.removeValue(forKey: id), let slot = self.slots[path],
            case .placing(id, _) = slot.phase
        else { return }
        switch placed {
        case .at(let host, let because):
            if !because.isEmpty { self.slots[path]?.endReason = because }
            self.load(path, as: id, on: host, over: state, in: context, into: &effects)
        case .nowhere(let missing): self.stop(path, because: missing, at: context.now)
        case .queued(let reason): self.queued(path, as: id, because: reason, over: state, in: context)
        case .unstartable(let reason):
            self.stop(path, because: reason, at: context.now)
            self.slots[path]?.isUnstartable = true
            for id in self.callers.awaited(at: path) { self.tellOfObstacle(id, at: path, into: &effects) }
        }
    }

    /// The question or its answer was lost; it is asked anew.
    mutating func notPlaced(_ path: ActorPath, _ id: ActivationID, at now: Instant) {
        self.placements[id] = nil
        let reason = self.slots[path]?.kind.methods == nil ? Self.notStarted : LeadSlot.noWorker
        self.stop(path, because: reason, at: now)
    }

    /// Answers the message's callers with the obstacle. The message itself stays in the mailbox.
    mutating func tellOfObstacle(_ id: MessageID, at path: ActorPath, into effects: inout Effects) {
        guard let slot = self.slots[path], slot.isUnstartable, let obstacle = slot.obstacle else { return }
        // From a transactional actor, `handlerFailed` promises that the message will have no effect.
        let code: MeshError.Code = slot.kind.retry.isTransactional ? .unavailable : .handlerFailed
        self.callers.reject(
            id,
            MeshError(
                code, "\(path) cannot run: \(obstacle)", hint: "the message waits and is tried again", accepted: .yes),
            into: &effects)
    }

    // MARK: State

    /// An actor that has had no turn has no values. Its record shows that, and is much cheaper to look up than a range.
    private mutating func load(
        _ path: ActorPath, as id: ActivationID, on host: Host, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        guard let record = state.actor(path) else {
            let key = StateRead.key(PartitionKeys.actor(path, isBusy: false))
            let number = self.questions.read([key], for: .record(path), isOfDisk: true, into: &effects)
            self.slots[path]?.phase = .loading(number, id, host)
            return
        }
        guard record.version == 0 else { return self.readValues(of: path, as: id, on: host, into: &effects) }
        let number = self.questions.number()
        self.slots[path]?.phase = .loading(number, id, host)
        self.loaded(path, number, [[], []], over: state, in: context)
    }

    mutating func lookedUp(
        _ path: ActorPath, _ number: UInt64, _ found: [StorageEntry], over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path], case .loading(number, let id, let host) = slot.phase else { return }
        // While messages wait, the record has another key.
        if found.isEmpty, state.actor(path).map({ $0.version == 0 }) ?? !slot.hasHadMail {
            return self.loaded(path, number, [[], []], over: state, in: context)
        }
        self.readValues(of: path, as: id, on: host, into: &effects)
    }

    private mutating func readValues(
        of path: ActorPath, as id: ActivationID, on host: Host, into effects: inout Effects
    ) {
        let prefix = PartitionKeys.values(of: path)
        let reads: [StateRead] = [
            .range(
                prefix: prefix, start: prefix, limit: self.limits.stateKeysMax + 1, bytesMax: self.limits.stateBytesMax),
            .key(PartitionKeys.actor(path, isBusy: false)),
        ]
        let number = self.questions.read(reads, for: .load(path), into: &effects)
        self.slots[path]?.phase = .loading(number, id, host)
    }

    /// Between the read and its answer nothing of this lead's was under way that changes values or the holder.
    mutating func loaded(
        _ path: ActorPath, _ number: UInt64, _ answers: [[StorageEntry]], over state: PartitionState,
        in context: LeadContext
    ) {
        guard let slot = self.slots[path], case .loading(number, let id, let host) = slot.phase, answers.count == 2
        else { return }
        let values = answers[0]
        let bytes = values.reduce(0) { $0 + $1.value.count }
        guard values.count <= self.limits.stateKeysMax, bytes < self.limits.stateBytesMax else {
            return self.stop(
                path,
                because:
                    "its state has more than \(self.limits.stateKeysMax) keys or \(self.limits.stateBytesMax) bytes",
                at: context.now)
        }
        // The record in memory is newer than the one on the disk.
        let record = state.actor(path) ?? answers[1].first.flatMap { try? ActorRecord(decoding: $0.value) }
        var entries: [StorageEntry] = []
        for value in values {
            guard let stored = try? StateValue(decoding: value.value) else {
                return self.stop(path, because: "a value of its state on the disk is damaged", at: context.now)
            }
            entries.append(StorageEntry(key: PartitionKeys.stateKey(of: value.key, path: path), value: stored.bytes))
        }
        guard entries.last?.key != StateChange.unfinishedImportKey else {
            let reason = "its import is unfinished; run 'meshnode state import' again, or 'meshnode state delete'"
            return self.stop(path, because: reason, at: context.now)
        }
        var activation = Activation(
            id, of: slot.askedKind.take() ?? slot.kind, on: host, version: record?.version ?? 0, expects: record?.token,
            state: entries)
        let inherited = self.inheritedHolder(record, in: context)
        let isInherited = slot.kind.isMobile && inherited == host
        if inherited != nil, slot.endReason.isEmpty { slot.endReason = "its partition has a new leader" }
        // A leader that went in good order released it in the middle of its turn: its message has ended nobody.
        let wasReleased = record.map { $0.holder == nil && $0.trials.contains { $0.grants > 0 } } ?? false
        activation.isUncounted = isInherited || wasReleased || slot.isGivenBack
        self.slots[path]?.isGivenBack = false
        self.slots[path]?.phase = .live(activation)
        self.slots[path]?.applied = 0
        slot.position = EventPosition(of: record?.life, in: context.incarnation, at: state.totals.applied)
        self.slots[path]?.waitingSince = nil
        self.slots[path]?.obstacle = nil
        self.slots[path]?.isUnstartable = false
        self.slots[path]?.note(host.node, after: record?.holder?.host, at: context.wall)
        self.activations[id] = path
        self.lineUp(path, over: state)
    }

    func grantProposal(for activation: Activation, head: MailboxOffset?) -> Grant {
        Grant(
            host: activation.host.node, boot: activation.host.boot, expects: activation.expects,
            head: activation.isUncounted ? nil : head)
    }

    /// Has the grant committed before anything runs.
    mutating func grant(_ path: ActorPath, _ activation: Activation, for source: TurnSource) {
        var head: MailboxOffset?
        if case .waiting(let message) = source { head = message.offset }
        self.slots[path]?.phase = .granting(activation)
        self.slots[path]?.unapplied += 1
        self.entries.gather(.grant(path, self.grantProposal(for: activation, head: head)))
    }

    mutating func granted(
        _ path: ActorPath, _ outcome: GrantOutcome, over state: PartitionState, into effects: inout Effects
    ) {
        self.slots[path]?.unapplied -= 1
        guard let slot = self.slots[path], case .granting(var activation) = slot.phase else {
            return self.lineUp(path, over: state)
        }
        switch outcome {
        case .granted(let token, let version, let attempts):
            activation.isSuspect = attempts > 1
            activation.standing = .granted(token)
            guard activation.version == version else {
                // Somebody else's turn came between: the state that was read is not the state any more.
                self.slots[path]?.phase = .live(activation)
                return self.end(path, into: &effects)
            }
            self.slots[path]?.phase = .live(activation)
            self.lineUp(path, over: state)
        case .stale:
            self.slots[path]?.phase = .live(activation)
            self.end(path, into: &effects)
        case .exhausted(let offset):
            self.slots[path]?.phase = .live(activation)
            self.end(path, into: &effects)
            self.buryPoison(offset, at: path, over: state)
        }
    }

    // MARK: The end

    /// Ends the live activation. What its host was doing comes to nothing; what it had done and is in the log is
    /// applied or refused before another begins.
    mutating func end(_ path: ActorPath, into effects: inout Effects) {
        guard let slot = self.slots[path], let activation = slot.activation else { return }
        self.activations[activation.id] = nil
        if !activation.kind.isInline { self.hosts.forget(activation.id) }
        slot.phase = .dormant
        slot.lastHost = activation.host.node
        slot.idleSince = nil
        effects.put(.release(activation.id, path, on: activation.host))
        self.abandonRunning(of: path, activation, into: &effects)
        let reads = slot.reads
        slot.reads = []
        for read in reads.reversed() {
            // The state that it read may never be committed.
            if activation.kind.isInline {
                // It has changed nothing, so it can run again.
                self.rerun(read.arrival, isEphemeral: read.isEphemeral, at: path, isRetry: false)
            } else {
                if !read.isEphemeral { self.intake.settle(read.arrival) }
                self.rejectEphemeral(read.arrival, at: path, into: &effects)
            }
        }
        self.capacity.endActivation(waking: &self.ring)
        self.ring.add(path, class: 1)
    }

    /// The running turns come to nothing, and their messages wait again. None of them is charged for it.
    mutating func discardRunning(of path: ActorPath, isCharged: Bool = false, into effects: inout Effects) {
        guard let slot = self.slots[path], let activation = slot.activation else { return }
        if !isCharged { slot.isGivenBack = true }
        self.abandonRunning(of: path, activation, into: &effects)
        self.hosts.step(.reported, of: activation.id, at: self.appliedAt)
        // The host has changed what it keeps of the actor.
        self.endAfterTurns(of: path, into: &effects)
    }

    private mutating func abandonRunning(of path: ActorPath, _ activation: Activation, into effects: inout Effects) {
        if let slot = self.slots[path] {
            slot.preparation = nil
            self.endBacklog(of: slot)
            slot.timerLookup = nil
        }
        for running in (self.slots[path]?.running.removeAll() ?? []).reversed() {
            self.capacity.endTurn(isInline: activation.kind.isInline, waking: &self.ring)
            if !running.isStoring { self.abandon(running.source, at: path, into: &effects) }
        }
    }

    /// A turn whose end nobody will hear of: its message is tried again, once it is committed.
    mutating func abandon(_ source: TurnSource, at path: ActorPath, into effects: inout Effects) {
        switch source {
        case .waiting(let message): self.giveBack(message, at: path)
        case .arrival(let arrival): self.rerun(arrival, isEphemeral: false, at: path, isRetry: true)
        case .ephemeral(let arrival): self.rejectEphemeral(arrival, at: path, into: &effects)
        }
    }

    /// An ephemeral message whose turn was run, and came to nothing. It is not run again; only of an inline kind is it certain
    /// that it did nothing.
    mutating func rejectEphemeral(_ arrival: Arrival, at path: ActorPath, into effects: inout Effects) {
        guard !arrival.isRead else {
            // Its router sends it again, and it then waits behind the messages of the turns that were lost.
            let error = MeshError(
                .unavailable, "the activation of \(path) ended during a read", accepted: .unknown,
                retryAfter: self.limits.leaderPause)
            return self.callers.reject(arrival.id, error, into: &effects)
        }
        let isInline = self.slots[path]?.kind.isInline ?? false
        self.callers.reject(
            arrival.id,
            MeshError(
                .unavailable, "the turn of \(path) came to nothing, and with it an ephemeral message",
                accepted: isInline ? .no : .unknown),
            into: &effects)
    }

    /// Puts a taken message back into the tail, with its body.
    mutating func giveBack(_ message: MailboxTail.Waiting, at path: ActorPath) {
        let limit = self.tailLimit
        if let slot = self.slots[path], !slot.kind.isInline { slot.begun.insert(message.offset) }
        self.withTail(of: path) { tail in
            tail.giveBack(message.offset)
            let again = MailboxTail.Waiting(
                offset: message.offset, envelope: message.envelope, byteCount: message.byteCount, isFresh: false)
            tail.keep(again, countMax: limit.count, bytesMax: limit.bytes)
        }
    }

    /// Back to the front, where it was.
    mutating func rerun(_ arrival: Arrival, isEphemeral: Bool, at path: ActorPath, isRetry: Bool) {
        let arrival = Arrival(
            letter: arrival.letter, session: arrival.session, isRetry: arrival.isRetry || isRetry)
        if isEphemeral {
            self.intake.enterSlot(arrival, isEphemeral: true)
            self.slots[path]?.ephemerals.prepend(arrival)
        } else {
            self.intake.enterSlot(arrival, isEphemeral: false)
            self.slots[path]?.giveBack(arrival)
            self.list(path)
        }
    }

    /// An attempt to activate has failed; the messages wait and it is tried again.
    mutating func stop(_ path: ActorPath, because obstacle: String, at now: Instant) {
        self.slots[path]?.phase = .dormant
        self.capacity.endActivation(waking: &self.ring)
        self.unreadable(path, obstacle, at: now)
    }

    /// Something that the actor needs cannot be had now.
    mutating func unreadable(_ path: ActorPath, _ obstacle: String, at now: Instant) {
        self.slots[path]?.obstacle = obstacle
        self.slots[path]?.isUnstartable = false
        self.pause(path, until: now + self.limits.placementPause)
        // Those that it was about to run wait through the log like all others.
        self.list(path)
    }

    /// Nothing of the actor is tried before; a longer pause stands.
    mutating func pause(_ path: ActorPath, until: Instant) {
        if let before = self.slots[path]?.pausedUntil, before >= until { return }
        self.slots[path]?.pausedUntil = until
        self.pauses.add(path, due: until)
    }

    /// Activations of kinds that have changed end after their turn; what could not run may be able to now.
    mutating func kindsChanged(over state: PartitionState) {
        for path in self.slots.paths {
            let kind = try? self.kinds.kind(of: path)
            guard let slot = self.slots[path] else { continue }
            slot.isOrphan = kind == nil
            if slot.obstacle != nil { slot.pausedUntil = nil }
            if let kind, kind != slot.kind {
                slot.kind = kind
                if slot.pausedUntil != nil || slot.failures > 0 { slot.endPause() }
            }
            self.ring.add(path, class: 1)
        }
        // Actors without a definition may have one now.
        self.recovering = RecoveryCursor(
            paths: state.busyActors[...], isInherited: self.recovering?.isInherited ?? false)
    }

    mutating func restart(_ revisions: Set<UInt64>, endingActivations: Bool) {
        for path in self.slots.paths(where: { revisions.contains($0.kind.revision) }) {
            guard let slot = self.slots[path] else { continue }
            if endingActivations { slot.mustRestart = true }
            if slot.pausedUntil != nil || slot.failures > 0 { slot.endPause() }
            self.ring.add(path, class: 1)
        }
    }

    // MARK: Idleness

    /// The actor has no work that it may do now, so another actor can have its place. One entry in the queue per
    /// activation is enough: if it has worked since, it goes back.
    mutating func rest(_ path: ActorPath, at now: Instant, into effects: inout Effects) {
        guard let slot = self.slots[path] else { return }
        guard case .live = slot.phase else { return self.disposeIfIdle(path) }
        guard slot.running.isEmpty, slot.unapplied == 0, slot.reads.isEmpty else { return }
        guard !self.capacity.isContended, !self.limits.buggify.forces(.idleActivationEvicted, at: now) else {
            return self.release(path, into: &effects)
        }
        if slot.idleSince == nil {
            slot.idleSince = now
            slot.shrink()
        }
        guard !slot.isInIdleQueue else { return }
        self.slots[path]?.isInIdleQueue = true
        self.idle.add(path, due: now + (slot.kind.idleAfter ?? self.limits.idleAfter))
    }

    mutating func endIdle(at now: Instant, into effects: inout Effects) {
        var horizon = now
        var later: [(path: ActorPath, due: Instant)] = []
        while let path = self.idle.popDue(at: horizon) {
            self.slots[path]?.isInIdleQueue = false
            guard let slot = self.slots[path], let since = slot.idleSince else { continue }
            let period = slot.kind.idleAfter ?? self.limits.idleAfter
            let early = slot.kind.isInline ? min(period / 2, self.limits.earlyReleaseMax) : .zero
            if since + period <= min(horizon, now + early) {
                horizon = max(horizon, now + early)
                self.release(path, into: &effects)
            } else {
                slot.isInIdleQueue = true
                later.append((path, since + period))
            }
        }
        for (path, due) in later { self.idle.add(path, due: due) }
    }

    /// Somebody waits for a place: the one that has been idle longest gives its own up.
    private mutating func evictIdle(into effects: inout Effects) {
        while let path = self.idle.popDue(at: .distantFuture) {
            self.slots[path]?.isInIdleQueue = false
            if self.slots[path]?.idleSince != nil { return self.release(path, into: &effects) }
        }
    }

    /// An idle activation ends, and the state forgets its token: actors that are idle need not be in memory.
    mutating func release(_ path: ActorPath, into effects: inout Effects) {
        guard let activation = self.slots[path]?.activation else { return }
        if case .granted(let token) = activation.standing {
            self.entries.gather(.release(Release(path: path, token: token, hasState: activation.keys > 0)))
            self.slots[path]?.unapplied += 1
        }
        self.end(path, into: &effects)
    }
}
