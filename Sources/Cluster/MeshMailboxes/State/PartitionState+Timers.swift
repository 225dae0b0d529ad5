internal import MeshCore

// Timers are armed by turns and by messages that have to wait, and fire by entries, for applying knows no clock.
extension PartitionState {
    /// Returns the timer's waiting tick, if the change has taken it out of the mailbox.
    mutating func apply(_ change: TimerChange, of path: ActorPath, entry: inout AppliedEntry) -> MailboxOffset? {
        let timer = TimerID.named(change.name)
        let (old, tick) = (self.timer(timer, of: path), self.actors[path].ticks[change.name])
        if case .setIfAbsent = change, old != nil || tick != nil { return nil }
        if let old { self.disarm(timer, old, of: path) }
        if let (due, schedule, body) = change.setting {
            let record = TimerRecord(due: due, occurrence: entry.index, schedule: schedule, content: .reminder(body))
            self.arm(timer, record, of: path, entry: &entry)
            // An actor that renews a periodic timer in each turn would otherwise lose every tick.
            if let old, Schedule.haveSamePeriod(old.schedule, schedule) { return nil }
        }
        if self.rules.planted(.canceledTickKept) { return nil }
        return tick.flatMap { self.withdraw($0, of: path) }
    }

    /// Takes a tick out of the mailbox, and returns where it was.
    mutating func withdraw(_ tick: WaitingTicks.Tick, of path: ActorPath) -> MailboxOffset? {
        guard self.actors[path].hasRoomForGap else { return nil }
        self.drop(Consumption(offset: tick.offset, byteCount: tick.byteCount, id: MessageID(high: 0, low: 0)), of: path)
        return tick.offset
    }

    /// It is armed until it has fired or is disarmed; the caller knows that it was not armed before.
    mutating func arm(_ timer: TimerID, _ record: TimerRecord, of path: ActorPath, entry: inout AppliedEntry) {
        let bytes = record.encoded()
        self.buffer.put(PartitionKeys.timer(path, timer), bytes, isNew: true)
        self.buffer.put(
            PartitionKeys.due(record.due, path, timer),
            DueRecord(occurrence: record.occurrence, schedule: record.schedule).encoded(), isNew: true)
        self.totals.timers += 1
        self.totals.timerBytes += UInt64(bytes.count)
        self.actors.change(path) { $0.timerCount += 1 }
        entry.armed.append(ArmedTimer(path: path, timer: timer, due: record.due, occurrence: record.occurrence))
    }

    private mutating func disarm(_ timer: TimerID, _ record: TimerRecord, of path: ActorPath) {
        self.buffer.delete(PartitionKeys.timer(path, timer))
        self.buffer.delete(PartitionKeys.due(record.due, path, timer))
        self.totals.timers -= 1
        self.totals.timerBytes -= UInt64(record.encoded().count)
        self.actors.change(path) { $0.timerCount -= 1 }
    }

    mutating func fire(_ fired: TimerFired, of entry: inout AppliedEntry) -> TimerOutcome {
        if fired.timer == .savedExpiry { return self.expireSaved(fired) }
        if case .named = fired.timer, self.lifeFlags.endedTimers.contains(fired.path) {
            self.discard(fired.timer, of: fired.path)
            return .gone
        }
        guard let record = self.timer(fired.timer, of: fired.path),
            record.occurrence == fired.occurrence || fired.effect == .discard
        else { return .gone }
        var disarms = true
        if self.rules.planted(.timersStayArmed) { disarms = false }
        if disarms { self.disarm(fired.timer, record, of: fired.path) }
        guard fired.effect != .discard else { return .gone }
        switch record.content {
        case .delayed(let envelope): self.post(Letter(fired.path, envelope), of: &entry)
        case .reminder(let body):
            var again = record
            let (name, effect) = (fired.timer.name, fired.effect)
            let waiting = self.actors[fired.path].ticks[name]?.offset ?? record.lastTick
            if effect == .post || waiting.map(self.actors[fired.path].contains) != true {
                let message = Message(id: fired.messageID, sender: name, body: body)
                let posted = self.post(Letter(fired.path, Envelope(message, kind: .timer)), of: &entry)
                if effect == .coalesce, case .queued(let offset, _) = posted { again.lastTick = offset }
                if effect == .track, case .queued(let offset, let byteCount?) = posted {
                    self.actors.change(fired.path) { $0.ticks.add(name, at: offset, byteCount: byteCount) }
                }
            }
            guard let next = fired.next else { break }
            (again.due, again.occurrence) = (next, entry.index)
            self.arm(fired.timer, again, of: fired.path, entry: &entry)
        }
        return .fired
    }

    /// Ends a delayed message like a waiting one that is given up. It does nothing if the message has come due.
    mutating func endDelayed(
        _ timer: TimerID, of path: ActorPath, with ending: DelayedEnding, entry: inout AppliedEntry
    ) -> CommandOutcome {
        guard case .delayed(let id) = timer, let record = self.timer(timer, of: path) else {
            return .failure(.notQueued, outbox: [])
        }
        self.disarm(timer, record, of: path)
        if let outcome = ending.outcome {
            self.recent.insert(id, outcome, at: self.totals.logTime)
            if let key = ending.key { self.keep(outcome, of: id, under: key) }
        }
        return .failure(.expired, outbox: self.send(ending.outbox, of: &entry))
    }

    mutating func discard(_ timer: TimerID, of path: ActorPath) {
        if let record = self.timer(timer, of: path) { self.disarm(timer, record, of: path) }
    }

    private func timer(_ timer: TimerID, of path: ActorPath) -> TimerRecord? {
        self.buffer.record(PartitionKeys.timer(path, timer))
    }
}

extension TimerID {
    fileprivate var name: String {
        switch self {
        case .named(let name): name
        case .delayed(let id): id.description
        }
    }
}

extension TimerFired {
    /// Each firing is a message of its own, with the same name on every replica.
    fileprivate var messageID: MessageID {
        var writer = WireWriter(PartitionKeys.timer(self.path, self.timer))
        writer.write(self.occurrence)
        let name = Fingerprint(of: writer.bytes)
        return MessageID(high: name.high, low: name.low)
    }
}
