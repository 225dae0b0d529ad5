internal import Logging
package import MeshAPI
internal import MeshCore
package import MeshJournal
package import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Turns the steps and runs that end on this node into metrics and spans.
///
/// An attempt reports a step once the run actor has recorded it. The run actor reports everything else in a notice,
/// which is delivered only if its turn commits. So replays and failovers repeat nothing, and a crash may lose a report.
public final class Telemetry: Sendable {
    /// A step that an attempt has executed.
    struct Step {
        package var start: StepStart
        package var end: StepEnd
        var notes: StepActivity.Notes
        var began: UInt64
        var ended: UInt64
    }

    private struct Notices: MeshService {
        let telemetry: Telemetry
        let name = Telemetry.serviceName

        func answer(_ request: [UInt8]) async -> [UInt8] { [] }

        func receive(notice: [UInt8]) {
            switch try? JSON.decode(RunReport.self, from: notice) {
            case .run(let agent, let status, let milliseconds):
                self.telemetry.metrics.countRun(of: agent, status: status, milliseconds: milliseconds)
            case .span(let span): self.telemetry.exporter?.add(span)
            case .usage(let rows): self.telemetry.usage.add(rows)
            case nil: break
            }
        }
    }

    private static let serviceName = "telemetry"

    let metrics = RunMetrics()
    private let node: NodeID
    private let exporter: (any SpanSink)?
    let usage: UsageForwarder

    /// Without an exporter there are only metrics.
    package init(mesh: any MeshClient, exporter: (any SpanSink)?) {
        self.node = mesh.localNode
        self.exporter = exporter
        self.usage = UsageForwarder(actors: ActorClient(mesh: mesh))
    }

    /// Until the task is cancelled.
    public func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.exporter?.run() }
            group.addTask { await self.usage.run() }
        }
    }

    var service: any MeshService { Notices(telemetry: self) }
    /// Nil if tracing is off.
    var sampler: TraceSampler? { self.exporter?.sampler }
    var capturesContent: Bool { self.exporter?.capturesContent == true }

    func notice(_ report: RunReport) -> Notice {
        Notice(to: self.node, service: Self.serviceName, body: JSON.encode(report))
    }

    func report(_ step: Step, of attempt: Attempt) {
        self.count(step, of: attempt.agent)
        self.export(step, of: attempt)
    }

    func count(_ step: Step, of agent: String) {
        self.metrics.countStep(
            of: agent, kind: step.start.kind, step.end, milliseconds: step.ended - min(step.began, step.ended))
    }

    func export(_ step: Step, of attempt: Attempt) {
        guard let exporter = self.exporter else { return }
        let record = attempt.record
        let start = step.start
        let name = start.name.map { "\(start.kind) \($0)" } ?? start.kind.rawValue
        guard var span = Span(run: attempt.id, record, step: start.key, name: name, start: step.began, end: step.ended)
        else { return }
        span.attributes["meshnode.run.attempt"] = .integer(attempt.number)
        span.describeStep(start, step.end, step.notes, withContent: self.capturesContent)
        exporter.add(span)
    }
}

package protocol SpanSink: Sendable {
    var sampler: TraceSampler { get }
    var capturesContent: Bool { get }
    func add(_ span: Span)
    /// Until the task is cancelled.
    func run() async
}
