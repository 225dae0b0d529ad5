internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// What a schedule does and when, as its author wrote it.
struct SchedulePlan {
    enum Target {
        case actor(TurnAnswer.Sending)
        /// The run is described by the plan's text, which only the layer of agents reads.
        case agent(ScheduleStart.Overlap)
    }

    private static let runFields = ["input", "context", "session", "labels", "priority", "user", "budget"]

    let text: [UInt8]
    let target: Target
    let rhythm: TurnAnswer.Timer.Rhythm
    let timezone: String?
    /// How late a due time may be, in milliseconds.
    let catchUp: UInt64?

    init(_ text: [UInt8]) throws(MeshError) {
        self.text = text
        do throws(JSONFields.Mistake) {
            var fields = try JSONFields(text, of: "set")
            self.target = try Self.target(in: &fields)
            guard let rhythm = try fields.rhythm(of: "set") else {
                throw JSONFields.Mistake("set has none of cron, every_ms, after_ms and at_ms")
            }
            self.rhythm = rhythm
            self.timezone = try fields.string("timezone", bytesMax: 256)
            self.catchUp = try fields.number("catch_up_ms", in: Schedule.intervals)
            try fields.end()
        } catch { throw refusal("schedule", hint: "\(error)") }
    }

    private static func target(in fields: inout JSONFields) throws(JSONFields.Mistake) -> Target {
        guard try fields.string("agent", bytesMax: 256) != nil else {
            var sending = TurnAnswer.Sending(
                to: try fields.path("to", of: "set"), fields.value("body") ?? Array("null".utf8))
            sending.life = try fields.number("expires_ms", in: 1...TurnAnswer.waits.upperBound)
            for key in ["overlap"] + self.runFields where fields.value(key) != nil {
                throw JSONFields.Mistake("'\(key)' goes with 'agent', not with 'to'")
            }
            return .actor(sending)
        }
        for key in ["to", "body", "expires_ms"] where fields.value(key) != nil {
            throw JSONFields.Mistake("'\(key)' is for a message to an actor, and does not go with 'agent'")
        }
        for key in self.runFields + [ScheduleStart.payerField] { _ = fields.value(key) }
        guard let overlap = ScheduleStart.Overlap(rawValue: try fields.string("overlap", bytesMax: 64) ?? "skip") else {
            throw JSONFields.Mistake("overlap must be skip, queue, allow or replace")
        }
        return .agent(overlap)
    }

    /// Whether a repeating timer in UTC is not enough for it.
    var needsProgress: Bool {
        if case .agent = self.target { true } else { self.timezone != nil || self.catchUp != nil }
    }
}
