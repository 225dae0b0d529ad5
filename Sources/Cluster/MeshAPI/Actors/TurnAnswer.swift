public import MeshCore
public import MeshMailboxes

/// What a turn answered: its reply, and what shall happen when it is committed. All of it does, or nothing.
public struct TurnAnswer: Hashable, Sendable {
    /// When something is to happen.
    public enum When: Hashable, Sendable {
        /// Milliseconds after the turn.
        case after(UInt64)
        /// Milliseconds since 1970.
        case at(UInt64)
    }

    /// A message to another actor.
    public struct Sending: Hashable, Sendable {
        public var path: ActorPath
        public var body: [UInt8]
        /// The answer shall come back as a message.
        public var asks = false
        /// Comes back with the answer, and with the news of its failure.
        public var reference = ""
        public var priority = Envelope.Priority.normal
        public var start: When?
        /// In milliseconds from the turn: it is not run if its turn has not begun by then.
        public var life: UInt64?
        /// In place of `asks` and `reference`.
        public var callbacks: Callbacks?
        /// In place of the trace of the turn's message.
        public var trace: String?
        /// Set if this message returns an outcome. `body` is then the callback.
        fileprivate var outcome: Outcome?
        /// The life that the outcome is for. Without an outcome, the message only closes that life's callback.
        package var calledLife: ActorLife?

        public init(to path: ActorPath, _ body: [UInt8]) {
            self.path = path
            self.body = body
        }

        /// Returns an outcome to a callback of the actor at `path`. The reply must fit into a message.
        public init(callback: [UInt8], outcome: Outcome, to path: ActorPath) {
            self.init(to: path, callback)
            self.outcome = outcome
        }
    }

    /// A timer of the actor's own.
    public struct Timer: Hashable, Sendable {
        public enum Rhythm: Hashable, Sendable {
            case never
            case once(When)
            case every(milliseconds: UInt64)
            case cron(Cron)
        }

        public var name: String
        public var rhythm: Rhythm
        public var body: [UInt8]
        /// If false, a timer of this name that is set stays as it is.
        public var replaces = true
        /// The IANA zone of a cron timer, or nil for UTC. The host adds the offsets.
        public var zone: String?
        public var offsets = ZoneOffsets.utc

        public init(_ name: String, _ rhythm: Rhythm, _ body: [UInt8] = []) {
            self.name = name
            self.rhythm = rhythm
            self.body = body
        }
    }

    /// What the turn is to its actor as a whole. It waits for the version gate.
    package enum Life: Hashable, Sendable {
        case goesOn
        /// The turn has deleted the whole state.
        case ends
        /// With the earlier value of each key that it changes. With none, the values of the migration before it stay.
        case migrates(replacing: [StateChange])
    }

    /// Who asks and names no time waits so long.
    static let askLife: UInt64 = 30_000
    package static let waits: ClosedRange<UInt64> = 0...(366 * 86_400_000)

    public var reply: [UInt8]
    public var sendings: [Sending]
    public var timers: [Timer]
    package var life = Life.goesOn
    public var notices: [Notice] = []
    /// Changes of the partition's own keys.
    public var partitionChanges: [StateChange] = []
    /// See `TurnResult.isDeferrable`.
    package var isDeferrable = false

    public init(_ reply: [UInt8], sendings: [Sending] = [], timers: [Timer] = []) {
        self.reply = reply
        self.sendings = sendings
        self.timers = timers
    }
}

extension TurnAnswer {
    /// As the leader takes it.
    ///
    /// - Parameter wall: of the turn, in milliseconds since 1970.
    /// - Parameter trace: of the turn's message. Every message that the turn sends inherits it.
    public func result(
        _ changes: [StateChange], keys: Int, at wall: UInt64, trace: String = "",
        using random: inout some RandomNumberGenerator
    ) -> TurnResult {
        var result = TurnResult(
            reply: self.reply, changes: changes + self.partitionChanges, keys: keys,
            letters: self.sendings.map { $0.letter(at: wall, trace: trace, using: &random) },
            timers: self.timers.map { $0.change(at: wall) }, events: self.notices.map { $0.encoded() })
        result.isDeferrable = self.isDeferrable
        switch self.life {
        case .goesOn: break
        case .ends: result.endLife()
        case .migrates(let replaced): result.migrate(saving: replaced)
        }
        return result
    }
}

extension TurnAnswer.When {
    package func wall(at now: UInt64) -> UInt64 {
        switch self {
        case .after(let milliseconds): added(now, milliseconds)
        case .at(let time): time
        }
    }
}

extension TurnAnswer.Sending {
    fileprivate func letter(at wall: UInt64, trace: String, using random: inout some RandomNumberGenerator) -> Letter {
        let trace = self.trace ?? trace
        if let outcome = self.outcome {
            var envelope = Envelope(callback: self.body, outcome: outcome, id: MessageID(using: &random), trace: trace)
            envelope.reference = self.reference
            envelope.callbacks?.life = self.calledLife
            return Letter(self.path, envelope)
        }
        if let life = self.calledLife {
            return Letter(self.path, Envelope(closingCallbackOf: life, id: MessageID(using: &random)))
        }
        let start = self.start?.wall(at: wall)
        let deadline = self.life.map { added(wall, $0) } ?? (self.asks ? added(start ?? wall, TurnAnswer.askLife) : nil)
        let message = Message(id: MessageID(using: &random), body: self.body, deadline: deadline)
        let kind: Envelope.Kind = self.asks || self.callbacks?.onReply != nil ? .ask : .tell
        var envelope = Envelope(message, kind: kind, priority: self.priority, reference: self.reference, trace: trace)
        envelope.callbacks = self.callbacks
        return Letter(self.path, envelope, notBefore: start)
    }
}

extension TurnAnswer.Timer {
    package func change(at wall: UInt64) -> TimerChange {
        let schedule: Schedule
        switch self.rhythm {
        case .never: return .cancel(name: self.name)
        case .once(let when): return self.setting(due: when.wall(at: wall), schedule: "")
        case .every(let interval): schedule = .every(milliseconds: interval, anchor: added(wall, interval))
        case .cron(let cron): schedule = .cron(cron, self.offsets)
        }
        // None comes for a date that no year has, which is not a schedule.
        guard let due = schedule.next(after: wall) else { return .cancel(name: self.name) }
        guard let zone = self.zone, case .cron(let cron) = self.rhythm else {
            return self.setting(due: due, schedule: schedule.text)
        }
        return self.setting(due: due, schedule: ZonedCron(cron, zone: zone, offset: self.offsets.offset(at: wall)).text)
    }

    private func setting(due: UInt64, schedule: String) -> TimerChange {
        self.replaces
            ? .set(name: self.name, due: due, schedule: schedule, body: self.body)
            : .setIfAbsent(name: self.name, due: due, schedule: schedule, body: self.body)
    }
}

private func added(_ time: UInt64, _ milliseconds: UInt64) -> UInt64 {
    let (sum, overflow) = time.addingReportingOverflow(milliseconds)
    return overflow ? .max : sum
}
