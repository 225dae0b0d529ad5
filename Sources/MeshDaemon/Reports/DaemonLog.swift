internal import Logging
internal import MeshAPI
internal import MeshMembership

/// The daemon's own log lines, without any text that a user, a model, a program or a definition may have supplied.
///
/// It is kept apart from the node's log, where the output of workers would soon push these lines out.
struct DaemonLog: Sendable {
    static let shared = DaemonLog()
    static let withheld = "(withheld)"

    /// These files log what programs write.
    private static let relays: Set = ["MeshWorkers/ProgramLog.swift", "MeshWorkers/SupervisedProgram.swift"]
    /// The warnings of these files quote definitions or variables. All other messages are the daemon's own words.
    private static let quoting: Set = [
        "MeshDaemon/Daemon+Agents.swift", "MeshDaemon/Daemon+Definitions.swift", "MeshDaemon/ScheduleDefinitions.swift",
    ]
    /// These modules see the data only as bytes, so all their fields are kept.
    private static let opaqueModules: Set = ["MeshStorage", "MeshTransport"]
    /// Names, ids and numbers. Any other field, such as an error or an actor's path, can quote a user.
    private static let plainFields: Set = [
        "agent", "at", "attempt", "backtrace", "boot", "by_s", "cause", "change", "commit", "count", "definition",
        "failures", "free", "groups", "id", "incarnation", "leader", "local_health", "member", "members", "mesh",
        "name", "needed", "partition", "parts", "pid", "project", "replica", "route", "run", "signal", "size", "term",
        "version", "waited_s",
    ]

    private let journal = EventJournal()

    func add(_ record: LogRecord, from event: LogEvent) {
        guard !Self.relays.contains(event.file) else { return }
        var record = record
        if Self.quoting.contains(event.file), event.level == .warning { record.message = Self.withheld }
        if !Self.opaqueModules.contains(event.source) {
            record.fields = record.fields.map { Self.plainFields.contains($0.key) ? $0 : Label($0.key, Self.withheld) }
        }
        record.fields.append(Label("source", "\(event.file):\(event.line)"))
        self.journal.publish(.log(record))
    }

    var lines: [String] {
        self.journal.logs(LogQuery(lines: LogQuery.linesMax)).events.compactMap { event in
            event.log.map { LogText.text($0, at: wallTime(event.wallClock)) }
        }
    }
}
