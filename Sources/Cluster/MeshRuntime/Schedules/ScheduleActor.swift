internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// Sends a message or starts a run at a time, or again and again. Its commands are `{"set":PLAN}`, `{"cancel":true}`,
/// `{"read":true}`, likewise `pause`, `resume` and `run`, and for the mesh's definitions `{"define":{"version":N,"plan":PLAN}}`.
/// `{"follow":true}` tells it that the mesh's time has gone back.
///
/// Its timer is in its partition's log, and what it sends leaves with the turn that the timer wakes. So each due time is
/// handled once, also when the leader changes.
struct ScheduleActor: InlineActor {
    /// Outlives the schedule, so that a node with an older table cannot bring a deleted definition back.
    private static let versionKey = "version"

    var zones = TimeZones { _ in nil }

    func onlyReads(_ body: [UInt8]) -> Bool { BuiltIn.schedule.onlyReads(body) }
    func demand(of body: [UInt8]) -> MessageDemand { BuiltIn.schedule.demand(of: body) }

    func turn(
        _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        try self.turn(envelope, name: String(path.segments.last ?? ""), at: wall, state: &state)
    }

    func turn(
        _ envelope: Envelope, name: String, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        var record = try ScheduleRecord(name, in: state, at: wall)
        let body = envelope.message.body
        let reference = envelope.reference
        switch envelope.kind {
        case .timer where envelope.message.sender == ScheduleRecord.retryTimer: record.advance()
        case .timer: record.due(body, zones: self.zones)
        case .failure where reference.isEmpty: record.countUndelivered()
        case .failure: record.settle(.unavailable(String(decoding: body, as: UTF8.self)), of: reference)
        case .reply:
            if let outcome = try? JSON.decode(ScheduleStart.Outcome.self, from: body) {
                record.settle(outcome, of: reference)
            }
        case .tell, .ask, .batch:
            let hint = "send {\"set\":{\"to\":PATH,\"body\":ANY,\"cron\":TEXT}}, {\"cancel\":true} or {\"read\":true}"
            guard let command = Command(body) else { throw refusal("schedule", hint: hint) }
            switch command.verb {
            case "read" where command.isTrue: return TurnAnswer(record.view)
            case "set":
                try record.refuseIfDefined()
                try self.set(command.argument, in: &record, isDefined: false)
            case "cancel" where command.isTrue:
                try record.refuseIfDefined()
                record.cancel()
            case "pause" where command.isTrue: record.pause()
            case "follow" where command.isTrue: record.followClock(zones: self.zones)
            case "resume" where command.isTrue: record.resume()
            case "run" where command.isTrue: try record.runNow()
            case "define": try self.define(command.argument, in: &record, state: &state)
            default: throw refusal("schedule", hint: hint)
            }
        }
        record.write(to: &state)
        return TurnAnswer(record.view, sendings: record.sendings, timers: record.timers)
    }

    private func set(_ text: [UInt8], in record: inout ScheduleRecord, isDefined: Bool) throws(MeshError) {
        try checkSize(text)
        let plan = try SchedulePlan(text)
        if isDefined == (record.progress?.isDefined == true), record.continues(with: plan) { return }
        guard isDefined || plan.needsProgress else { return try record.set(plan) }
        var zone: ZoneFile?
        if let name = plan.timezone { zone = try self.zones.zone(named: name) }
        try record.set(plan, in: zone, isDefined: isDefined)
    }

    /// Without a plan, the definition was deleted.
    private func define(_ text: [UInt8], in record: inout ScheduleRecord, state: inout ActorState) throws(MeshError) {
        let (version, plan): (UInt64, [UInt8]?)
        do throws(JSONFields.Mistake) {
            var fields = try JSONFields(text, of: "define")
            fields.dropNulls()
            version = try fields.number("version", in: 1...UInt64.max) ?? 0
            plan = fields.value("plan")
            try fields.end()
        } catch { throw refusal("schedule", hint: "\(error)") }
        let known = state[Self.versionKey].flatMap { UInt64(String(decoding: $0, as: UTF8.self)) } ?? 0
        guard version > known else { return }
        state[Self.versionKey] = Array("\(version)".utf8)
        let isDefined = record.progress?.isDefined == true
        if let plan {
            if !isDefined || plan != record.plan { try self.set(plan, in: &record, isDefined: true) }
        } else if isDefined {
            record.cancel()
        }
    }
}
