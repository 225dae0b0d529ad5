public import MeshCore

// What a turn may do, as far as that needs no state of its partition. A host checks it, since a leader could not decode
// such a report. The leader checks it too, for inline turns and for hosts of other releases.
extension TurnResult {
    /// Returns why the turn cannot commit.
    public func complaint(
        at path: ActorPath, for envelope: Envelope, isRead: Bool, limits: LeadLimits,
        isGateOpen: @autoclosure () -> Bool
    ) -> MeshError? {
        if isRead, self.changes.contains(where: \.isClosedToReads) {
            return MeshError(
                turnOf: path, "wrote a row, kept an event or destroyed the actor in a read-only method",
                hint: "remove 'readonly' from the method in every version that is attached")
        }
        if let error = self.complaintAboutParts(at: path) { return error }
        if let error = self.complaintAboutTotals(at: path, for: envelope, limits: limits) { return error }
        let isNew = self.changes.contains(where: \.needsGate) || self.timers.contains(where: \.needsGate)
        return isNew && !isGateOpen() ? .awaitsUpgrade : nil
    }

    private func complaintAboutParts(at path: ActorPath) -> MeshError? {
        func error(_ what: String, _ count: Int, _ unit: String, _ limit: Int, hint: String) -> MeshError {
            MeshError(turnOf: path, "\(what) \(count) \(unit), and the limit is \(limit)", hint: hint)
        }
        let (bodyMax, split) = (Message.bodyBytesMax, "spread the work over several turns")
        if self.reply.count > bodyMax {
            return error("replied", self.reply.count, "bytes", bodyMax, hint: "reply less, or in pages")
        }
        for change in self.changes {
            if change.key.count > StateChange.keyBytesMax {
                let what = "set a key '\(change.name)' whose name has"
                return error(what, change.key.count, "bytes", StateChange.keyBytesMax, hint: "shorten the name")
            }
            guard let count = change.value?.count, count > StateChange.valueBytesMax else { continue }
            guard change.row == nil else {
                let hint = "split it into several rows, or store it as an artifact"
                return error("set a row of \(change.owner) to", count, "bytes", StateChange.valueBytesMax, hint: hint)
            }
            let what = "set a key '\(change.name)' of its state to"
            return error(what, count, "bytes", StateChange.valueBytesMax, hint: Self.fieldHint)
        }
        if self.changes.count > Turn.changesMax {
            let part = self.largestPart { _ in 1 }.flatMap { $0.size > 1 ? "; \($0.name) has \($0.size) of them" : nil }
            let what = "changed \(self.changes.count) keys, rows and events, and the limit is \(Turn.changesMax)"
            return MeshError(turnOf: path, "\(what) in one turn\(part ?? "")", hint: split)
        }
        // One more may be the reply.
        if self.letters.count >= Turn.outboxMax {
            return error("sent", self.letters.count, "messages", Turn.outboxMax - 1, hint: split)
        }
        if let letter = self.letters.first(where: { $0.envelope.message.body.count > bodyMax }) {
            let (count, hint) = (letter.envelope.message.body.count, "store the data as an artifact, and send its name")
            return error("sent \(letter.path) a message of", count, "bytes", bodyMax, hint: hint)
        }
        if self.timers.count > Turn.timersMax {
            return error("changed", self.timers.count, "timers", Turn.timersMax, hint: split)
        }
        if let timer = self.timers.first(where: { !$0.isValid }) {
            return MeshError(
                turnOf: path, "set the timer '\(clipped(timer.name, toBytes: 64))', which is too large",
                hint: "a name has at most \(TimerID.nameBytesMax) bytes, a schedule with its time zone "
                    + "\(TimerChange.scheduleBytesMax), and a body \(bodyMax)")
        }
        guard self.events.count > Turn.eventsMax else { return nil }
        return error("told", self.events.count, "events", Turn.eventsMax, hint: split)
    }

    private func complaintAboutTotals(at path: ActorPath, for envelope: Envelope, limits: LeadLimits) -> MeshError? {
        if self.keys > limits.stateKeysMax {
            return MeshError(
                turnOf: path, "keeps more than \(limits.stateKeysMax) keys of state",
                hint: "remove old keys, or move them into a table")
        }
        // The reply to an actor is one of its messages.
        let reply = envelope.replyTo == nil ? 0 : self.reply.count + (envelope.callbacks?.onReply?.count ?? 0)
        let (bytes, names) = (reply + self.bodyByteCount, self.nameByteCount(at: path))
        let hint = "change and send less in one turn; a field is written whole, but a table only row by row"
        if bytes > limits.turnBytesMax {
            let part = self.largestPart { $0.value?.count ?? 0 }.map { "; \($0.name) has \($0.size) of them" }
            let what = "changed and sent \(bytes) bytes, and the limit is \(limits.turnBytesMax)\(part ?? "")"
            return MeshError(turnOf: path, what, hint: hint)
        }
        guard names > limits.turnNameBytesMax else { return nil }
        let part = self.largestPart { $0.key.count }.map { "; \($0.name) has \($0.size) of them" }
        let what = "named keys and paths of \(names) bytes, and the limit is \(limits.turnNameBytesMax)\(part ?? "")"
        return MeshError(turnOf: path, what, hint: "use shorter keys, or spread the work over several turns")
    }

    private static let fieldHint = "keep less in it, move its items into a table, or store it as an artifact"

    /// The field or table whose changes are largest by this measure.
    private func largestPart(by measure: (StateChange) -> Int) -> (name: String, size: Int)? {
        let sizes = Dictionary(self.changes.map { ($0.owner, measure($0)) }, uniquingKeysWith: +)
        return sizes.max { ($0.value, $0.key) < ($1.value, $1.key) }.map { ($0.key, $0.value) }
    }

    /// The size of the values, messages, timers and events, without the reply.
    var bodyByteCount: Int {
        self.changes.reduce(0) { $0 + ($1.value?.count ?? 0) }
            + self.letters.reduce(0) { $0 + $1.envelope.byteCount }
            + self.timers.reduce(0) { $0 + $1.bodyByteCount } + self.events.reduce(0) { $0 + $1.count }
    }

    /// The size of its keys, paths and headers in a log entry.
    func nameByteCount(at path: ActorPath) -> Int {
        let letter = 128 + 2 * path.description.utf8.count
        return self.changes.reduce(0) { $0 + $1.key.count + 16 }
            + self.letters.reduce(0) { $0 + letter + $1.path.description.utf8.count + $1.envelope.reference.utf8.count }
            + self.letters.reduce(0) { $0 + $1.envelope.trace.utf8.count }
            + self.timers.count * 512
    }

    /// Less than a frame, to leave room for headers.
    private static let frameBytesMax = PeerFrame.bytesMax - (256 << 10)

    /// Returns an error if a result without a `complaint` is too large for a report. Only a hosted turn needs one. The
    /// limit also holds on the leader's node, so that the outcome does not depend on the host.
    public func excess(at path: ActorPath) -> MeshError? {
        let bytes = self.reply.count + self.bodyByteCount
        let total = bytes + self.nameByteCount(at: path)
        guard bytes > Self.frameBytesMax || total > PeerFrame.bytesMax - (16 << 10) else { return nil }
        return MeshError(
            turnOf: path,
            "replied \(self.reply.count) bytes, and changed and sent \(total - self.reply.count), which together are "
                + "more than \(Self.frameBytesMax)",
            hint: "reply less, or change less in one turn")
    }
}

extension StateChange {
    fileprivate var needsGate: Bool { self.row != nil || self.emitsEvent || LifeChange(self) != nil }

    /// A read may save the state for a migration, and emit an event that is not kept.
    fileprivate var isClosedToReads: Bool {
        self.needsGate && self.key.first != LifeChange.migrationMark && !self.emitsUnkeptEvent
    }

    fileprivate var name: String { clipped(String(decoding: self.key, as: UTF8.self), toBytes: 64) }

    /// What it changes, for an error.
    fileprivate var owner: String {
        if let row = self.row { return "the table '\(String(decoding: row.prefix { $0 != 0 }, as: UTF8.self))'" }
        if self.emitsEvent { return "its list of events" }
        return self.needsGate || self.partitionKey != nil ? "the node's own data" : "the field '\(self.name)'"
    }
}

extension TimerChange {
    fileprivate var needsGate: Bool { self.setting?.schedule.hasPrefix(ZonedCron.opening) == true }
}

extension MeshError {
    /// A member of 0.7.0 would drop or misread a part of the turn. Its message waits, and uses no attempt.
    public static let awaitsUpgrade = MeshError(
        .unavailable, "tables, events, destroy and timers with a time zone need every member at this release",
        hint: "finish the upgrade; 'meshnode members' shows the versions")

    public init(turnOf path: ActorPath, _ what: String, hint: String = "") {
        self.init(.handlerFailed, "a turn of \(path) \(what)", hint: hint, accepted: .yes)
    }
}

extension FailureType {
    public init(ofComplaint error: MeshError) { self = error == .awaitsUpgrade ? .postponed : .invalidResult }
}
