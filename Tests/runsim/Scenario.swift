import ArgumentParser
import MeshAPI
import MeshCore
import MeshPlacement
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal

/// What a search generates.
enum Subject: String, CaseIterable, ExpressibleByArgument {
    case programs, conversations, retries, tries
}

/// The agents of one seed, and the clients that use them.
protocol Scenario: AnyObject {
    var catalog: AgentCatalog { get }
    var definitions: [String: ActorDefinition] { get }
    /// The contracts of the agents that workers execute.
    var contracts: [JSONValue] { get }
    /// The numbers that show what the seed has reached.
    var totals: [(name: String, count: Int)] { get }

    func begin()
    func execution(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker) -> any Execution
    /// Is called after each turn that has changed an actor's state.
    func observe(_ path: ActorPath, _ state: ActorState)
    /// Returns false while something is still to happen.
    func judgeIfSettled() -> Bool
}

/// One execution of a run's function in a simulated worker.
protocol Execution: AnyObject {
    func receive(_ frame: NodeFrame, until: Int64?)
}

extension NodeFrame.Answer {
    /// Nil unless the answer is a `result`.
    var outcome: Result<JSONValue, AgentError>? {
        guard case .result(let result) = self else { return nil }
        return result.error.map { .failure($0.error) } ?? .success(result.value ?? .null)
    }
}

extension [String: ActorDefinition] {
    /// The table of definitions for these agents, and for those that workers execute.
    init(agents: [(name: String, kind: String, spec: [UInt8])], contracts: [JSONValue]) {
        self.init()
        let ofWorkers = contracts.map { ($0["name"]?.text ?? "", WorkerRegistry.kind, JSON.encode($0)) }
        for (name, kind, spec) in agents + ofWorkers {
            let key = AgentCatalog.key(of: name)
            guard let path = try? PathPattern("/meshnode/" + key) else { continue }
            self[key] = ActorDefinition(name: key, path: path, handler: .named(kind: kind, spec: spec), source: "")
        }
    }
}
