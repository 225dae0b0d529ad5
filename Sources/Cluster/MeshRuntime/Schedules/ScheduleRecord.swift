internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// What a schedule remembers, and what one turn makes it send and arm.
///
/// A plain schedule sends from a repeating timer. One with `progress` arms each due time itself.
struct ScheduleRecord {
    static let timer = "due"
    /// Wakes the schedule for the first due time that waits.
    static let retryTimer = "retry"
    private static let damaged = MeshError(.internalError, "what this schedule remembers is damaged", accepted: .yes)
    private static let planKey = "plan"
    private static let countsKey = "counts"
    private static let progressKey = "progress"
    private static let zoneKey = "zone"
    private static let pausedKey = "paused"
    private static let abandonedKey = "abandoned"

    let name: String
    /// The time of the turn, in milliseconds since 1970.
    let wall: UInt64
    /// JSON, as it was set; nil if nothing is.
    private(set) var plan: [UInt8]?
    /// `Schedule.text`; empty for a one-time schedule.
    var rhythm = ""
    /// When it is due, in milliseconds since 1970, as far as this knows: the leader decides.
    var next: UInt64 = 0
    /// Messages that were sent, or runs that were started.
    var sent: UInt64 = 0
    /// Messages that were given up, or starts that failed.
    var givenUp: UInt64 = 0
    var progress: ScheduleProgress?
    /// The zone's file as it was last read, for a leader that lacks it.
    var zone: [UInt8]?
    /// The timer of a repeating schedule goes on meanwhile, which keeps its rhythm. A new plan stays paused.
    private(set) var isPaused = false
    /// The due time that it gave up when it followed a jump back of the mesh's time.
    var abandoned: UInt64?

    var sendings: [TurnAnswer.Sending] = []
    private(set) var timers: [TurnAnswer.Timer] = []

    init(_ name: String, in state: ActorState, at wall: UInt64) throws(MeshError) {
        self.name = name
        self.wall = wall
        guard let plan = state[Self.planKey] else { return }
        guard let counts = state[Self.countsKey] else { throw Self.damaged }
        self.plan = plan
        self.zone = state[Self.zoneKey]
        self.isPaused = state[Self.pausedKey] != nil
        self.abandoned = state[Self.abandonedKey].flatMap { UInt64(String(decoding: $0, as: UTF8.self)) }
        do {
            var reader = WireReader(counts.raw)
            self.next = try reader.read()
            self.sent = try reader.read()
            self.givenUp = try reader.read()
            self.rhythm = try reader.shortText()
            try reader.end()
            self.progress = try state[Self.progressKey].map { try JSON.decode(ScheduleProgress.self, from: $0) }
        } catch { throw Self.damaged }
    }

    func write(to state: inout ActorState) {
        var counts: [UInt8]?
        if self.plan != nil {
            var writer = WireWriter()
            writer.write(self.next)
            writer.write(self.sent)
            writer.write(self.givenUp)
            writer.write(shortText: self.rhythm)
            counts = writer.bytes
        }
        let values = [
            (Self.planKey, self.plan), (Self.countsKey, counts), (Self.zoneKey, self.zone),
            (Self.progressKey, self.progress.map { JSON.encode($0) }),
            (Self.abandonedKey, self.abandoned.map { Array("\($0)".utf8) }),
        ]
        let paused: [UInt8]? = self.isPaused && self.plan != nil ? Array("true".utf8) : nil
        for (key, value) in values + [(Self.pausedKey, paused)] where state[key] != value { state[key] = value }
    }

    /// Replaces an earlier change of the same timer in this turn.
    mutating func arm(_ name: String, _ rhythm: TurnAnswer.Timer.Rhythm, _ body: [UInt8] = []) {
        self.timers.removeAll { $0.name == name }
        self.timers.append(TurnAnswer.Timer(name, rhythm, body))
    }

    mutating func set(_ plan: SchedulePlan) throws(MeshError) {
        let timer = TurnAnswer.Timer(Self.timer, plan.rhythm)
        guard case .set(_, let due, let schedule, _) = timer.change(at: self.wall) else {
            throw refusal("schedule", hint: "cron of set never comes")
        }
        self.forget()
        self.plan = plan.text
        self.next = due
        self.rhythm = schedule
        self.arm(Self.timer, schedule.isEmpty ? .once(.at(due)) : plan.rhythm, self.mark)
    }

    /// Keeps the times and counts if this is an agent's repeating schedule with the same plan, even from another key.
    /// Setting that of an actor restarts its interval.
    mutating func continues(with plan: SchedulePlan) -> Bool {
        func members(of text: [UInt8]) -> JSONObject? {
            (try? JSON.decode(JSONValue.self, from: text))?.object?.filter { $0.key != ScheduleStart.payerField }
        }
        guard case .agent = plan.target, !self.rhythm.isEmpty, let old = self.plan.flatMap(members),
            members(of: plan.text).map(JSONValue.object) == .object(old)
        else { return false }
        self.plan = plan.text
        return true
    }

    mutating func pause() {
        if !self.isPaused, !self.rhythm.isEmpty, var progress = self.progress {
            progress.waiting = []
            progress.tries = 0
            progress.failures = 0
            self.progress = progress
        }
        self.isPaused = true
    }

    mutating func resume() {
        if self.isPaused, self.rhythm.isEmpty, self.progress?.isOver != true {
            self.arm(Self.timer, .once(.at(max(self.next, self.wall))), self.mark)
        }
        self.isPaused = false
    }

    mutating func cancel() {
        self.forget()
        self.arm(Self.timer, .never)
    }

    mutating func forget() {
        if self.progress != nil { self.arm(Self.retryTimer, .never) }
        self.plan = nil
        self.progress = nil
        self.zone = nil
        self.abandoned = nil
        self.rhythm = ""
        self.next = 0
        self.sent = 0
        self.givenUp = 0
    }

    func refuseIfDefined() throws(MeshError) {
        guard self.progress?.isDefined == true else { return }
        throw MeshError(
            .conflict, "the schedule '\(self.name)' belongs to a definition",
            hint: "change its file and apply it, or run 'meshnode delete schedule \(self.name)'", accepted: .yes)
    }

    /// The body of its timer, which tells it from a message that an earlier timer has queued.
    var mark: [UInt8] {
        if let progress = self.progress { return Array("\(progress.created) \(self.next)".utf8) }
        return (self.rhythm.isEmpty ? Array("\(self.next) ".utf8) : []) + (self.plan ?? [])
    }

    mutating func due(_ mark: [UInt8], zones: TimeZones) {
        guard let text = self.plan, mark == self.mark, let plan = try? SchedulePlan(text) else { return }
        if self.isPaused, self.rhythm.isEmpty { return }
        if self.returnToAbandonedTime(of: plan, zones: zones) { return }
        guard self.progress == nil, case .actor(let sending) = plan.target else {
            return self.takeDueTimes(of: plan, zones: zones)
        }
        if !self.isPaused { self.send(sending) }
        if let next = Schedule(self.rhythm)?.next(after: self.wall) { self.next = next } else { self.forget() }
    }

    mutating func send(_ sending: TurnAnswer.Sending) {
        self.sent += 1
        self.sendings.append(sending)
    }

    /// A message of an earlier plan counts as well.
    mutating func countUndelivered() { if self.plan != nil { self.givenUp += 1 } }

    var view: [UInt8] {
        guard let plan = self.plan else { return Array("{\"schedule\":null}".utf8) }
        let next = self.isPaused ? "null,\"paused\":true" : self.progress?.isOver == true ? "null" : "\(self.next)"
        let counts = Array(",\"next_ms\":\(next),\"sent\":\(self.sent),\"given_up\":\(self.givenUp)".utf8)
        var progress = self.progress
        if self.isPaused { progress?.nextLocal = nil }
        let rest = progress.map { Array(",".utf8) + JSON.encode($0.view).dropFirst() } ?? Array("}".utf8)
        return Array("{\"schedule\":".utf8) + plan + counts + rest
    }
}
