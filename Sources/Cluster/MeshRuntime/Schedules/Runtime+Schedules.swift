package import MeshAPI
package import MeshPlacement
internal import Synchronization

extension Runtime {
    /// The actor of a schedule, for the simulation of runs.
    package static var scheduleActor: any InlineActor { ScheduleActor() }

    /// Gives schedules their time zones. Call it before `recover`.
    package func install(_ zones: TimeZones) { self.installed.zones.withLock { $0 = zones } }

    /// The definitions whose keys have this prefix, with those that were deleted.
    package func appliedDefinitions(prefix: String) -> [AppliedDefinition] {
        self.definitionTable.snapshot.entries.filter { $0.name.hasPrefix(prefix) }
    }
}
