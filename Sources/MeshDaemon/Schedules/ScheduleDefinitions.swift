internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServices

/// Makes the actors of schedules follow the definitions of `kind: Schedule`.
///
/// The node that changes a definition tells its actor at once. The actor's leader tells it too, in case that node died.
struct ScheduleDefinitions: Sendable {
    private static let period = Duration.seconds(1)

    let runtime: Runtime
    let service: ScheduleService

    init(_ engine: Engine, runtime: Runtime) {
        self.runtime = runtime
        self.service = ScheduleService(engine, administration: runtime)
    }

    /// Throws if a schedule's run would be refused. Returns the warnings for each definition.
    func check(_ definitions: [ActorDefinition]) async throws -> [[String]] {
        var warnings = [[String]](repeating: [], count: definitions.count)
        for (index, definition) in definitions.enumerated() {
            guard let plan = ScheduleSpec.plan(of: definition) else { continue }
            try await self.service.engine.checkAvailable()
            guard let run = try ScheduledRun(plan: plan) else { continue }
            let name = ActorDefinition.name(inKey: definition.name)
            do {
                try self.service.engine.service(for: .admin).scheduledRuns.check(run, of: name, beside: definitions)
            } catch let error as MeshError where error.code == .notFound {
                // Its worker may attach later.
                warnings[index] = ["the agent '\(run.agent)' does not exist; each start fails until it does"]
            } catch var error as MeshError {
                error.message = "schedule \(name): \(error.message)"
                throw error
            }
        }
        return warnings
    }

    /// Makes the runs of schedules count against the caller of the current request.
    func signed(_ definitions: [ActorDefinition]) -> [ActorDefinition] {
        definitions.map { definition in
            guard let plan = ScheduleSpec.plan(of: definition),
                case let signed = ScheduledRun.plan(plan, appliedBy: AuditLog.caller),
                signed[ScheduleStart.payerField] != nil
            else { return definition }
            var definition = definition
            definition.handler = .named(kind: ScheduleSpec.kind, spec: JSON.encode(signed))
            return definition
        }
    }

    /// Tells the schedule under a key of the table its definition. Returns a warning if that failed.
    func update(_ key: String) async -> String? {
        guard key.hasPrefix(ScheduleSpec.keyPrefix),
            let applied = self.runtime.appliedDefinitions(prefix: key).first(where: { $0.name == key })
        else { return nil }
        do {
            try await self.service.define(
                ActorDefinition.name(inKey: key), version: applied.version,
                plan: applied.definition.flatMap(ScheduleSpec.plan))
            return nil
        } catch {
            let reason = (error as? MeshError).map { $0.hint.isEmpty ? $0.message : "\($0.message); \($0.hint)" }
            return "the change is stored, but not in effect yet: \(reason ?? "\(error)")"
        }
    }

    /// Has all schedules follow each jump back of the mesh's time. Runs until the task is cancelled.
    func follow(_ setbacks: AsyncStream<Void>) async {
        for await _ in setbacks {
            // A schedule's leader may follow the jump a few seconds after this node, so each is told twice.
            for pause in [Duration.zero, .seconds(10)] {
                var next = pause
                while (try? await Task.sleep(for: next)) != nil {
                    if (try? await self.service.followClock()) != nil { break }
                    next = min(next + Self.period, .seconds(60))
                }
            }
        }
    }

    /// Runs until the task is cancelled.
    func run(logger: Logger) async {
        var versions: [String: UInt64] = [:]
        var warned: Set<String> = []
        while (try? await SharedTimer.sleep(atMost: Self.period)) != nil {
            for applied in self.runtime.appliedDefinitions(prefix: ScheduleSpec.keyPrefix)
            where versions[applied.name] != applied.version {
                guard let path = try? ActorPath("/meshnode/" + applied.name),
                    self.runtime.leads(actor: path)
                else { continue }
                if let warning = await self.update(applied.name) {
                    guard !Task.isCancelled, warned.insert(applied.name).inserted else { continue }
                    logger.warning("\(warning)", metadata: ["definition": "\(applied.name)"])
                } else {
                    versions[applied.name] = applied.version
                    warned.remove(applied.name)
                }
            }
        }
    }
}
