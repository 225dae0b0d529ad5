internal import MeshCore
internal import MeshRaft

/// What the lead has in progress for the ends of lives and for large migrations.
struct LifeWork: Sendable {
    enum Read: Sendable {
        /// The named timers that a turn must cancel to end a life.
        case timersOfTurn(ActorPath)
        case endedTimers(ActorPath)
        case firstRow(ActorPath, ActorLife, version: UInt64)
    }

    /// The actors whose oldest turn has ended, and waits until their earlier commands are applied.
    var held: [ActorPath] = []
    /// A page of ended timers is being read or removed.
    var isSweeping = false
}

/// What the ended turns of one activation need before they can commit.
struct TurnPreparation: Sendable {
    enum Timers: Sendable {
        case reading(UInt64)
        case found([String], areAll: Bool)
    }

    /// The pieces of migrations that are not staged yet, by the number of their turn.
    var pieces: [UInt64: [UInt8: [UInt8]]] = [:]
    var timers: Timers?
}

// The end of a life, its callbacks, and the staging of a migration.
extension PartitionLead {
    private static let timerPageBytes = 1 << 20

    // MARK: Before a turn commits

    /// Keeps a piece of a migration. Also returns true for a report that lacks a piece, which its host will send again.
    mutating func takePiece(_ report: TurnReport) -> Bool {
        guard case .finished(let result) = report.end, let change = result.changes.last.flatMap(LifeChange.init),
            let slot = self.activations[report.activation].flatMap({ self.slots[$0] })
        else { return false }
        switch change {
        case .stage(let number, let piece):
            guard slot.running.awaits(report.number) else { return true }
            var preparation = slot.preparation ?? TurnPreparation()
            preparation.pieces[report.number, default: [:]][number] = piece
            slot.preparation = preparation
            return true
        case .migrate(let count): return slot.preparation?.pieces[report.number]?.count != Int(count)
        default: return false
        }
    }

    /// Returns whether the oldest turn has to wait, because its pieces are being staged or its timers looked up.
    mutating func prepares(
        _ running: TurnPipeline.Running, at path: ActorPath, _ slot: LeadSlot, over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) -> Bool {
        guard case .finished(let result)? = running.end, result.endsLife || result.pieceCount > 0,
            self.complaint(about: result, from: running.source, of: path, over: state) == nil
        else { return false }
        guard slot.unapplied == 0 else { return self.hold(path) }
        guard result.endsLife else {
            guard let number = slot.preparation?.pieces[running.number]?.keys.min(),
                let piece = slot.preparation?.pieces[running.number]?.removeValue(forKey: number)
            else { return false }
            self.stage(piece, as: number, at: path, slot, in: context, into: &effects)
            return self.hold(path)
        }
        if case .found? = slot.preparation?.timers { return false }
        guard slot.preparation?.timers == nil else { return true }
        guard state.actor(path)?.timerCount != 0 else { return false }
        let number = self.questions.read([Self.namedTimers(of: path)], for: .life(.timersOfTurn(path)), into: &effects)
        slot.preparation = TurnPreparation(timers: .reading(number))
        return true
    }

    private mutating func hold(_ path: ActorPath) -> Bool {
        if !self.lives.held.contains(path) { self.lives.held.append(path) }
        return true
    }

    /// A piece is a turn of its activation, so it is fenced like one, and its loss discards the migration.
    private mutating func stage(
        _ piece: [UInt8], as number: UInt8, at path: ActorPath, _ slot: LeadSlot, in context: LeadContext,
        into effects: inout Effects
    ) {
        let result = TurnResult(changes: [LifeChange.stage(number, piece).change], keys: slot.activation?.keys ?? 0)
        let letter = Letter(path, Envelope(Message(id: MessageID(using: &self.random), body: [])))
        let source = TurnSource.ephemeral(Arrival(letter: letter, session: nil, isRetry: false))
        self.commit(result, .reply([]), of: source, at: path, in: context, into: &effects)
    }

    /// Commits the last turn of a life. The turns behind it run again, in a new activation.
    mutating func commitLast(
        _ result: TurnResult, of source: TurnSource, at path: ActorPath, in context: LeadContext,
        into effects: inout Effects
    ) {
        var result = result
        if case .found(let names, let areAll)? = self.slots[path]?.preparation?.timers {
            result.timers = names.map { .cancel(name: $0) }
            if !areAll { result.changes.insert(LifeChange.leaveTimers.change, at: 0) }
        }
        if self.limits.planted(.timersOutliveActor) { result.timers = [] }
        self.commit(result, .reply(result.reply), of: source, at: path, in: context, into: &effects)
        self.discardRunning(of: path, into: &effects)
    }

    // MARK: Callbacks

    /// Asks for the sender's life in the callbacks of a letter.
    func bindCallbacks(of envelope: inout Envelope, to kind: ActorKind) {
        guard envelope.callbacks != nil, envelope.isRequest, !kind.isSystem, !kind.isInline,
            self.kinds.supportsCurrentFormats
        else { return }
        envelope.callbacks?.life = .ofSender
    }

    func isForEndedLife(_ message: MailboxTail.Waiting, in record: ActorRecord?) -> Bool {
        if self.limits.planted(.callbackReachesNewLife) { return false }
        return message.envelope.calledLife.map { $0 != record?.life?.id } ?? false
    }

    /// An error becomes a dead letter. Returns false if there is no room for that.
    mutating func dropCallback(
        _ message: MailboxTail.Waiting, at path: ActorPath, over state: PartitionState, at now: Instant
    ) -> Bool {
        let error = MeshError(
            .conflict, "\(path) was destroyed or deleted before it got this on_error callback",
            hint: "a replay does not reach the new actor at this path", accepted: .yes)
        if message.envelope.kind == .failure {
            guard self.bury(message, of: path, error, over: state, at: now) else { return false }
        } else {
            self.giveUp(message, of: path, error, .expired(wasTried: true))
        }
        self.entries.gather(.tidy(path, .record))
        return true
    }

    // MARK: In the background

    /// Part of every step. The state says which timers have ended, so a new leader goes on where the last one stopped.
    mutating func advanceLives(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        if !self.lives.held.isEmpty {
            for path in exchange(&self.lives.held, with: []) { self.resume(path, over: state, in: context, &effects) }
        }
        guard !state.lifeFlags.endedTimers.isEmpty, !self.lives.isSweeping, self.mayBeginTurns,
            let path = state.lifeFlags.endedTimers.min()
        else { return }
        self.lives.isSweeping = true
        self.questions.read([Self.namedTimers(of: path)], for: .life(.endedTimers(path)), into: &effects)
    }

    private mutating func resume(
        _ path: ActorPath, over state: PartitionState, in context: LeadContext, _ effects: inout Effects
    ) {
        guard let slot = self.slots[path] else { return }
        let count = slot.running.count
        self.takeEnds(of: path, slot, over: state, in: context, into: &effects)
        if slot.running.count != count { self.lineUp(path, over: state) }
    }

    /// A table has no count, so only a read shows that a released actor has deleted its last row.
    mutating func lookForRows(after release: Release, over state: PartitionState, into effects: inout Effects) {
        guard !release.hasState, let record = state.actor(release.path), let life = record.life, life.hasRows,
            life.lastEvent == 0
        else { return }
        let rows = PartitionKeys.rows(of: release.path, life.id)
        self.questions.read(
            [.range(prefix: rows, start: rows, limit: 1, bytesMax: 1)],
            for: .life(.firstRow(release.path, life.id, version: record.version)), into: &effects)
    }

    mutating func read(
        _ read: LifeWork.Read, _ number: UInt64, _ entries: [StorageEntry], over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        switch read {
        case .timersOfTurn(let path):
            guard case .reading(number)? = self.slots[path]?.preparation?.timers else { return }
            let (names, areAll) = Self.names(of: entries, at: path)
            self.slots[path]?.preparation?.timers = .found(names, areAll: areAll)
            self.resume(path, over: state, in: context, &effects)
        case .endedTimers(let path):
            let (names, areAll) = Self.names(of: entries, at: path)
            self.entries.gather(.tidy(path, .timers(names, areLast: areAll)))
        case .firstRow(let path, let life, let version):
            if entries.isEmpty { self.entries.gather(.tidy(path, .rows(of: life, version: version))) }
        }
    }

    /// The command was applied or refused.
    mutating func tidied(_ tidying: Tidying, of path: ActorPath) {
        guard case .timers = tidying else { return }
        self.lives.isSweeping = false
        self.ring.add(path, class: 1)
    }

    private static func namedTimers(of path: ActorPath) -> StateRead {
        // Without the length of the name.
        let prefix = Array(PartitionKeys.timer(path, .named("")).dropLast())
        return .range(prefix: prefix, start: prefix, limit: Turn.timersMax, bytesMax: Self.timerPageBytes)
    }

    private static func names(of entries: [StorageEntry], at path: ActorPath) -> (names: [String], areAll: Bool) {
        let names = entries.compactMap { entry -> String? in
            if case .named(let name)? = try? PartitionKeys.timer(of: entry.key, path: path) { name } else { nil }
        }
        let bytes = entries.reduce(0) { $0 + $1.key.count + $1.value.count }
        return (names, entries.count < Turn.timersMax && bytes < Self.timerPageBytes)
    }
}
