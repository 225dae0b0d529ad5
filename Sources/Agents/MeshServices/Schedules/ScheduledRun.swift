package import MeshAPI
package import MeshCore
package import MeshDocuments
package import MeshJournal
internal import MeshRuns

/// The run that a schedule starts at each due time.
package struct ScheduledRun: Decodable, Sendable {
    /// The members of a schedule's plan that describe the run, besides `agent`.
    package static let fields = ["input", "context", "session", "labels", "priority", "user", "budget"]
    static let nameLabel = "schedule"
    static let dueLabel = "scheduled_for"

    private var start: RunStart

    package var agent: String { self.start.agent }
    var payer: Payer? { self.start.payer }

    package init(_ fields: FieldReader) throws {
        self.start = RunStart(
            agent: try fields.agentName("agent"), input: try fields.optional("input") ?? .null,
            variables: try fields.optional("context") ?? [:], session: try fields.optional("session"))
        self.start.labels = try fields.optional("labels") ?? [:]
        self.start.priority = try fields.integer("priority", in: -1_000...1_000) ?? 0
        self.start.user = try fields.optional("user")
        self.start.budget = try fields.optional("budget")
        if let label = [Self.nameLabel, Self.dueLabel].first(where: self.start.labels.keys.contains) {
            throw fields.error("labels", "has '\(label)', which the schedule sets itself", hint: "remove it")
        }
        guard self.start.budget?.limits.allSatisfy({ $0 >= 0 }) != false else {
            throw fields.error("budget", "must not be negative")
        }
    }

    package init(from decoder: any Decoder) throws { try self.init(FieldReader(decoder)) }

    /// Nil if the plan sends to an actor.
    package init?(plan: JSONValue) throws(MeshError) {
        guard let members = plan.object, members["agent"] != nil else { return nil }
        let document = Document(.object(members.filter { $0.key == "agent" || Self.fields.contains($0.key) }))
        do { self = try document.decode(ScheduledRun.self) } catch {
            throw MeshError(.invalidArgument, error.description, hint: error.hint)
        }
        guard let payer = members[ScheduleStart.payerField] else { return }
        do { self.start.payer = try JSON.decode(Payer.self, from: JSON.encode(payer)) } catch {
            throw MeshError(.invalidArgument, "'\(ScheduleStart.payerField)' is set by the mesh", hint: "leave it out")
        }
    }

    /// The plan with the caller that its runs count against.
    package static func plan(_ plan: JSONValue, appliedBy caller: Caller?) -> JSONValue {
        guard var members = plan.object, members["agent"] != nil else { return plan }
        let payer = caller.flatMap { Payer($0) }
        members[ScheduleStart.payerField] = payer.map { JSONValue(encoding: $0) }
        return .object(members)
    }

    /// Plans of one name differ in `created`. The same arguments always give the same run.
    func start(of schedule: String, created: UInt64, due: UInt64) -> RunStart {
        var start = self.start
        start.id = digest("schedule", schedule, String(created), String(due))
        start.identity = start.id
        start.labels[Self.nameLabel] = schedule
        start.labels[Self.dueLabel] = wallTime(due)
        return start
    }
}
