internal import MeshCore
internal import MeshRaft

/// The keys of `PartitionKeys.Kind.lifeFlag`, which are in memory.
struct LifeFlags: Sendable {
    /// The actors that still have named timers of an ended life. Those do not fire, and the actors do not run.
    var endedTimers: Set<ActorPath> = []
    var hasReplyOwners = false

    mutating func learn(_ key: [UInt8]) throws(WireError) {
        if key == PartitionKeys.hasReplyOwners {
            self.hasReplyOwners = true
        } else {
            self.endedTimers.insert(try PartitionKeys.actor(of: key))
        }
    }
}

extension ActorRecord {
    /// It has no activation, message, timer, row, event or open callback. It may have a state.
    var holdsNothing: Bool {
        self.holder == nil && !self.isBusy && self.timerCount == 0
            && self.life.map { !$0.hasRows && $0.lastEvent == 0 && $0.openCallbacks == 0 } ?? true
    }
}

// The life of an actor: what a turn adds to it, and its end.
extension PartitionState {
    /// Applies a turn, and then its `LifeChange`s.
    mutating func turnOfLife(_ turn: Turn, of entry: inout AppliedEntry) -> TurnOutcome {
        let (path, opened) = (turn.path, turn.openedCallbacks)
        guard opened > 0 || !turn.changes.allSatisfy({ $0.isOfState || $0.partitionKey != nil }) else {
            return self.turn(turn, of: &entry)
        }
        guard let changes = self.unpacking(turn.changes, of: path) else {
            self.end(turn, entry)
            return .refused(.staleVersion(current: self.actors[path].version))
        }
        let life = opened == 0 ? nil : self.actors[path].life?.id ?? entry.life
        var rest = turn.sent(by: life)
        rest.changes = changes.filter { LifeChange($0) == nil }
        let outcome = self.turn(rest, of: &entry)
        guard case .applied(var applied) = outcome else { return outcome }
        applied.sender = life
        if opened > 0 { self.countCallbacks(opened, of: self.life(of: path, beginningAt: entry), at: path) }
        if changes.contains(where: { $0.row != nil }) { self.actors.change(path) { $0.life?.hasRows = true } }
        for change in changes.compactMap(LifeChange.init) {
            switch change {
            case .end: applied.withdrawn += self.endLife(of: path)
            case .dropState: self.buffer.deleteAll(PartitionKeys.values(of: path))
            case .leaveTimers:
                self.lifeFlags.endedTimers.insert(path)
                self.buffer.put(PartitionKeys.endedTimers(of: path), [])
            case .erase(let replies): self.erase(replies, of: path, isBlank: turn.basis == .version(0))
            case .save(let values): self.save(values, of: path, entry: &entry)
            case .stage(let number, let piece): self.stage(piece, as: number, of: path)
            case .migrate, .restore: break
            }
        }
        return .applied(applied)
    }

    /// Returns the ticks that have left the mailbox.
    private mutating func endLife(of path: ActorPath) -> [MailboxOffset] {
        if let life = self.actors[path].life {
            if life.hasRows || life.lastEvent > 0 { self.buffer.deleteAll(PartitionKeys.rows(of: path, life.id)) }
            if life.openCallbacks > 0 {
                let ended = EndedLife(openCallbacks: life.openCallbacks)
                self.buffer.put(PartitionKeys.endedLife(life.id, of: path), ended.encoded())
            }
        }
        self.dropPieces(of: path)
        let ticks = self.actors[path].ticks.all.compactMap { self.withdraw($0, of: path) }
        self.actors.change(path) { ($0.holder, $0.life, $0.version) = (nil, nil, 0) }
        self.forgetIfBlank(path)
        return ticks
    }

    /// Resets the record of an actor without state, if it holds nothing else.
    mutating func forget(_ path: ActorPath) {
        guard self.actors[path].holdsNothing else { return }
        let floor = self.actors[path].lanes.map(\.next).max() ?? 0
        self.totals.mailboxFloor = max(self.totals.mailboxFloor, floor)
        self.actors.change(path) { $0 = ActorRecord() }
    }

    /// For an actor that is known to have no state: it has had no turn in this life, or was released without one.
    mutating func forgetIfBlank(_ path: ActorPath) {
        let actor = self.actors[path]
        if actor.version == 0 || actor.life?.statelessAt == actor.version { self.forget(path) }
    }

    mutating func tidy(_ tidying: Tidying, of path: ActorPath) {
        switch tidying {
        case .timers(let names, let areLast):
            guard self.lifeFlags.endedTimers.contains(path) else { return }
            for name in names { self.discard(.named(name), of: path) }
            guard areLast else { return }
            self.lifeFlags.endedTimers.remove(path)
            self.buffer.delete(PartitionKeys.endedTimers(of: path))
        case .rows(let life, let version):
            guard self.actors[path].life?.id == life, self.actors[path].version == version else { return }
            self.actors.change(path) { $0.life?.hasRows = false }
        case .record: break
        }
        self.forgetIfBlank(path)
    }

    // MARK: The data of end users

    /// Notes whose reply an idempotency key will hold, since its record does not say.
    mutating func noteReplyOwner(of letter: Letter) {
        guard let key = letter.envelope.recordKey else { return }
        self.buffer.put(PartitionKeys.replyOwner(key), Array(letter.path.description.utf8))
        guard !self.lifeFlags.hasReplyOwners else { return }
        self.lifeFlags.hasReplyOwners = true
        self.buffer.put(PartitionKeys.hasReplyOwners, [])
    }

    mutating func forgetReplyOwner(of key: Fingerprint) {
        if self.lifeFlags.hasReplyOwners { self.buffer.delete(PartitionKeys.replyOwner(key)) }
    }

    /// The keys stay, so that a late repeat of a message does not bring the actor back.
    private mutating func erase(_ replies: [Fingerprint], of path: ActorPath, isBlank: Bool) {
        self.buffer.deleteAll(PartitionKeys.endedLives(of: path))
        let blank = MeshCore.Outcome.failed(
            MeshError(.notFound, "the reply to this message was erased with its actor's user", accepted: .yes))
        let owner = Array(path.description.utf8)
        let mayHaveMessages = self.actors[path].isBusy || self.actors[path].timerCount > 0
        // A slot may have moved on to another actor since its key was found.
        for key in replies where self.buffer[PartitionKeys.replyOwner(key)] == owner {
            if var record = self.idempotencyRecord(key) {
                // A message that has come after the erasure still waits. The key of a batch never gets an outcome.
                if mayHaveMessages, record.outcome == nil, record.slot?.isFree != true { continue }
                record.outcome = blank
                self.store(record, under: key)
                self.recent.replace(record.id, with: blank)
            }
            self.forgetLongReply(of: key)
            self.forgetReplyOwner(of: key)
        }
        guard isBlank else { return }
        self.actors.change(path) { ($0.holder, $0.version) = (nil, 0) }
        self.forgetIfBlank(path)
    }
}

extension Turn {
    /// The stored keys that its `LifeChange`s read.
    var keysOfLife: [[UInt8]] {
        self.changes.lazy.compactMap(LifeChange.init).flatMap { change -> [[UInt8]] in
            switch change {
            case .dropState, .leaveTimers: []
            case .erase(let replies): replies.map(PartitionKeys.idempotencyKey) + replies.map(PartitionKeys.replyOwner)
            case .end, .save, .stage: [PartitionKeys.pieceIndex(of: self.path)]
            case .migrate(let count):
                [PartitionKeys.pieceIndex(of: self.path)]
                    + (0..<count).map { PartitionKeys.stagedPiece($0, of: self.path) }
            case .restore(let count): (0..<count).map { PartitionKeys.savedPiece($0, of: self.path) }
            }
        }
    }
}
