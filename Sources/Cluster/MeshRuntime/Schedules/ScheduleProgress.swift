internal import MeshAPI

/// The state of a schedule that has an agent, a time zone, a catch-up window or a definition. This is a stored format.
struct ScheduleProgress: Codable {
    struct Failure: Codable {
        var time: UInt64
        var message: String

        private enum CodingKeys: String, CodingKey {
            case time = "at_ms"
            case message
        }
    }

    /// When the plan was set. It tells the plans of one name apart.
    var created: UInt64
    var isDefined: Bool
    /// No further due time comes.
    var isOver = false
    /// The next due time in the schedule's zone.
    var nextLocal: String?
    /// Due times that have not been handled, oldest first.
    var waiting: [UInt64] = []
    /// Requests to start the first of them, and how many of those failed.
    var tries: UInt64 = 0
    var failures = 0
    var skipped: UInt64 = 0
    var missed: UInt64 = 0
    var lastRun: String?
    /// The error from the latest attempt to start a run.
    var error: Failure?

    private enum CodingKeys: String, CodingKey {
        case created, isDefined, isOver, nextLocal, waiting, tries, failures, skipped, missed, lastRun, error
    }

    /// Names the latest request. Answers to earlier ones decide nothing.
    var reference: String? { self.waiting.first.map { "\(self.created)-\($0)-\(self.tries)" } }

    var view: JSONValue {
        var members: [String: JSONValue] = [
            "skipped": .integer(Int(clamping: self.skipped)), "missed": .integer(Int(clamping: self.missed)),
            "waiting": .integer(self.waiting.count),
        ]
        members["next_local"] = self.nextLocal.map(JSONValue.string)
        members["last_run"] = self.lastRun.map(JSONValue.string)
        members["error"] = self.error.map {
            ["at_ms": .integer(Int(clamping: $0.time)), "message": .string($0.message)]
        }
        if self.isDefined { members["defined"] = true }
        return .object(members)
    }
}
