internal import MeshAPI
internal import MeshCore

/// Sends a message at a time, or again and again: `{"set":{"to":PATH,"body":ANY,"cron":"0 9 * * MON-FRI"}}`, with `every_ms`,
/// `after_ms` or `at_ms` in the place of `cron`; `{"cancel":true}`; `{"read":true}`.
///
/// An actor like any other: its timer is in its partition's log, and what it sends leaves with the turn that the timer
/// wakes, so an occurrence is sent once, whoever leads. Those that were missed become one.
func scheduleTurn(
    _ envelope: Envelope, at wall: UInt64, _ state: inout ActorState
) throws(MeshError) -> TurnAnswer {
    var record = try ScheduleRecord(in: state)
    var answer = TurnAnswer([])
    switch envelope.kind {
    case .timer: answer.sendings = record.due(envelope.message.body, at: wall)
    case .failure: record.failed()
    case .reply: break
    case .tell, .ask, .batch:
        let hint = "send {\"set\":{\"to\":PATH,\"body\":ANY,\"cron\":TEXT}}, {\"cancel\":true} or {\"read\":true}"
        guard let command = Command(envelope.message.body) else { throw refusal("schedule", hint: hint) }
        switch command.verb {
        case "set": answer.timers = [try record.set(command.argument, at: wall)]
        case "cancel" where command.isTrue:
            record = ScheduleRecord()
            answer.timers = [TurnAnswer.Timer(ScheduleRecord.timer, .never)]
        case "read" where command.isTrue:
            answer.reply = record.view
            return answer
        default: throw refusal("schedule", hint: hint)
        }
    }
    record.write(to: &state)
    answer.reply = record.view
    return answer
}

/// What is to be sent and when, as its author wrote it.
private struct SchedulePlan {
    var sending: TurnAnswer.Sending
    var rhythm: TurnAnswer.Timer.Rhythm

    init(_ text: [UInt8]) throws(MeshError) {
        do throws(JSONFields.Mistake) {
            var fields = try JSONFields(text, of: "set")
            self.sending = TurnAnswer.Sending(
                to: try fields.path("to", of: "set"), fields.value("body") ?? Array("null".utf8))
            self.sending.life = try fields.number("expires_ms", in: 1...TurnAnswer.waits.upperBound)
            guard let rhythm = try fields.rhythm(of: "set") else {
                throw JSONFields.Mistake("set has none of cron, every_ms, after_ms and at_ms")
            }
            self.rhythm = rhythm
            try fields.end()
        } catch { throw refusal("schedule", hint: "\(error)") }
    }
}

private struct ScheduleRecord {
    static let timer = "due"
    private static let damaged = MeshError(.internalError, "what this schedule remembers is damaged", accepted: .yes)
    private static let (planKey, countsKey) = ("plan", "counts")

    /// JSON, as it was set; nil if nothing is.
    private var plan: [UInt8]?
    /// `Schedule.text`; empty of what comes once.
    private var rhythm = ""
    /// When it is due, in milliseconds since 1970, as far as this knows: the leader decides.
    private var next: UInt64 = 0
    private var sent: UInt64 = 0
    /// Of what was sent, messages that were given up.
    private var givenUp: UInt64 = 0

    init() {}

    init(in state: ActorState) throws(MeshError) {
        guard let plan = state[Self.planKey] else { return }
        guard let counts = state[Self.countsKey] else { throw Self.damaged }
        self.plan = plan
        do throws(WireError) {
            var reader = WireReader(counts.raw)
            self.next = try reader.read()
            self.sent = try reader.read()
            self.givenUp = try reader.read()
            self.rhythm = try reader.shortText()
            try reader.end()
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
        if state[Self.planKey] != self.plan { state[Self.planKey] = self.plan }
        if state[Self.countsKey] != counts { state[Self.countsKey] = counts }
    }

    mutating func set(_ plan: [UInt8], at wall: UInt64) throws(MeshError) -> TurnAnswer.Timer {
        try checkSize(plan)
        var timer = TurnAnswer.Timer(Self.timer, try SchedulePlan(plan).rhythm, [])
        guard case .set(_, let due, let schedule, _) = timer.change(at: wall) else {
            throw refusal("schedule", hint: "cron of set never comes")
        }
        self = ScheduleRecord()
        self.plan = plan
        (self.next, self.rhythm) = (due, schedule)
        if schedule.isEmpty { timer.rhythm = .once(.at(due)) }
        timer.body = self.mark
        return timer
    }

    /// The body of its timer: what an earlier one has queued is told apart by it from what this one will. Of what comes once, the
    /// plan may be the same and the time another.
    private var mark: [UInt8] { (self.rhythm.isEmpty ? Array("\(self.next) ".utf8) : []) + (self.plan ?? []) }

    mutating func due(_ mark: [UInt8], at wall: UInt64) -> [TurnAnswer.Sending] {
        guard let plan = self.plan, mark == self.mark, let sending = try? SchedulePlan(plan).sending else { return [] }
        self.sent += 1
        if let next = Schedule(self.rhythm)?.next(after: wall) {
            self.next = next
        } else {
            self = ScheduleRecord()
        }
        return [sending]
    }

    /// News of something that an earlier plan sent is counted as well.
    mutating func failed() { if self.plan != nil { self.givenUp += 1 } }

    var view: [UInt8] {
        guard let plan = self.plan else { return Array("{\"schedule\":null}".utf8) }
        return Array("{\"schedule\":".utf8) + plan
            + Array(",\"next_ms\":\(self.next),\"sent\":\(self.sent),\"given_up\":\(self.givenUp)}".utf8)
    }
}
