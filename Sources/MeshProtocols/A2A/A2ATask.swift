internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// A task: the run of its first message, and a run for each message that had to wait while the task was working.
///
/// Nothing is stored for it. The ids of the later runs follow from the task's, and their session keeps them in order.
struct A2ATask: Sendable {
    struct Turn: Sendable {
        /// The run that the message started, and what its context says of that message.
        @Boxed var start: RunView
        let message: JSONValue
        /// The same run, or the last that continues it.
        @Boxed var run: RunView
        /// The cursor in that run, for its later events.
        let cursor: String?
        /// When that run's status last changed, in RFC 3339.
        let changed: String
    }

    static let label = ReservedNames.taskLabel
    static let turnsMax = 32

    let turns: [Turn]
    /// The start of the URLs of its files.
    let origin: String
    /// The run that gives the task its state: the first that is open, or else the last.
    @Boxed var run: RunView
    /// Those of that run's tools, once they are loaded.
    private(set) var files: [OutputFile] = []
    /// Whether its usage also has its names in snake case.
    let hasSnakeCase: Bool

    var id: String { self.turns[0].start.id }
    /// A run that another API has started may have no session.
    var contextID: String { self.turns[0].start.session ?? self.id }
    var current: Turn { Self.current(of: self.turns) }
    /// Where its later events begin. This and `isSettled` keep copies of the run out of a stream's frames.
    @inline(never) var position: (run: String, cursor: String?) { (self.run.id, self.current.cursor) }
    /// Whether it has ended or needs input.
    @inline(never) var isSettled: Bool { self.run.status.isFinal || self.run.status == .inputRequired }
    var usage: Usage { self.turns.reduce(Usage()) { $0 + $1.run.usage } }
    var nextRunID: String { Self.id(ofTurn: self.turns.count, of: self.id) }

    /// Nil if the caller has no such run. Unless it `isWhole`, large values are left out.
    init?(_ id: String, of service: AgentService, origin: String, hasSnakeCase: Bool, isWhole: Bool = true) async throws
    {
        var turns: [Turn] = []
        while turns.count < Self.turnsMax,
            let first = try await service.lookUp(
                turns.isEmpty ? id : Self.id(ofTurn: turns.count, of: id), isWhole: isWhole)
        {
            let start = first.view
            let last =
                start.continuedAs == nil
                ? nil : try await service.lookUp(service.latest(of: start.id), isWhole: isWhole)
            turns.append(
                Turn(
                    start: start, message: first.variables[A2AMessage.contextName] ?? [:],
                    run: last?.view ?? start, cursor: (last ?? first).eventCursor,
                    changed: wallTime((last ?? first).changed)))
        }
        guard !turns.isEmpty else { return nil }
        self.turns = turns
        self.origin = origin
        self.hasSnakeCase = hasSnakeCase
        var run = Self.current(of: turns).run
        if run.status == .pending, run.id != id { run.status = .running }
        self.run = run
    }

    init(_ run: RunView, hasSnakeCase: Bool) {
        let changed = run.ended ?? run.steps.map { $0.ended ?? $0.started }.max() ?? run.created
        self.turns = [Turn(start: run, message: [:], run: run, cursor: nil, changed: changed)]
        self.origin = ""
        self.hasSnakeCase = hasSnakeCase
        self.run = run
    }

    private static func id(ofTurn index: Int, of task: String) -> String { digest(Self.label, task, String(index)) }

    private static func current(of turns: [Turn]) -> Turn {
        turns.first { !$0.run.status.isFinal } ?? turns[turns.count - 1]
    }

    func withFiles(from service: AgentService, bytesMax: Int = RunFile.bytesMax) async throws -> A2ATask {
        var task = self
        task.files = try await service.files.toolFiles(of: self.run, origin: self.origin, bytesMax: bytesMax)
        return task
    }
}

extension RunView {
    /// The id of the task that the run belongs to. Children inherit the label, but are tasks of their own.
    var taskID: String { self.parent == nil ? self.labels?[A2ATask.label] ?? self.id : self.id }
}
