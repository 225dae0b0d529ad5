/// What a schedule asks of the actor `/meshnode/schedule-start/NAME`, which the layer of agents provides. It may ask
/// several times for one due time. This is a stored format.
package struct ScheduleStart: Codable, Sendable {
    /// What a due time does while the schedule's previous run is open.
    package enum Overlap: String, Codable, Sendable, CaseIterable { case skip, queue, allow, replace }

    package enum Outcome: Codable, Sendable {
        case started(run: String)
        /// The run is open, so this due time starts none.
        case skipped(open: String)
        /// The run is open, so the schedule asks again.
        case blocked(open: String)
        /// The deadline has passed.
        case missed
        /// Another try would fail too.
        case refused(String)
        /// Another try may succeed.
        case unavailable(String)
    }

    package static let kind = "schedule-start"
    /// The member of a plan that names the caller whose budget its runs count against.
    package static let payerField = "applied_by"

    /// As JSON.
    package var plan: String
    /// With the schedule's name, these two times identify the run.
    package var created: UInt64
    package var due: UInt64
    package var overlap: Overlap
    /// The schedule's latest run.
    package var previous: String?
    /// The end of the catch-up window.
    package var deadline: UInt64?

    package init(plan: String, created: UInt64, due: UInt64, overlap: Overlap, previous: String?, deadline: UInt64?) {
        self.plan = plan
        self.created = created
        self.due = due
        self.overlap = overlap
        self.previous = previous
        self.deadline = deadline
    }

    private enum CodingKeys: String, CodingKey { case plan, created, due, overlap, previous, deadline }
}
