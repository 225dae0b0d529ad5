internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import Metrics
internal import Synchronization

/// The Prometheus metrics of runs. Users choose the names of agents and models, so only so many become labels.
final class RunMetrics: Sendable {
    static let agentsMax = 100
    /// Pairs of an agent and a model.
    static let modelsMax = 200
    static let overflow = "(other)"

    private let known = Mutex<(agents: Set<String>, models: Set<[String]>)>(([], []))

    /// Makes the counter appear before its first event.
    init() { OpenRun.countDecoded(0) }

    func countExecuting(_ change: Double) { Meter(label: "meshnode_agent_runs_executing").increment(by: change) }

    func setFrozen(_ count: Int) { Meter(label: "meshnode_workers_frozen").set(count) }

    func setStalled(_ counts: [String: Int]) {
        for (agent, count) in Dictionary(counts.map { (self.label(agent: $0), $1) }, uniquingKeysWith: +) {
            Meter(label: "meshnode_runs_stalled", dimensions: [("agent", agent)]).set(count)
        }
    }

    func setWaiting(_ queues: [QueueAges.Queue: (runs: Int, seconds: UInt64)]) {
        let labeled = queues.map { (QueueAges.Queue(agent: self.label(agent: $0.agent), isGated: $0.isGated), $1) }
        let merged = Dictionary(labeled) { (runs: $0.runs + $1.runs, seconds: max($0.seconds, $1.seconds)) }
        for (queue, waiting) in merged {
            let labels = [("agent", queue.agent), ("reason", queue.isGated ? "limit" : "capacity")]
            Meter(label: "meshnode_runs_waiting", dimensions: labels).set(waiting.runs)
            Meter(label: "meshnode_runs_waiting_oldest_seconds", dimensions: labels).set(waiting.seconds)
        }
    }

    func countRun(of agent: String, status: RunStatus, milliseconds: UInt64) {
        let agent = ("agent", self.label(agent: agent))
        Counter(label: "meshnode_agent_runs_total", dimensions: [agent, ("status", status.rawValue)]).increment()
        Timer(label: "meshnode_agent_run_seconds", dimensions: [agent]).recordMilliseconds(milliseconds)
    }

    func countStep(of agent: String, kind: StepKind, _ end: StepEnd, milliseconds: UInt64) {
        let kind = ("kind", [.model, .tool].contains(kind) ? kind.rawValue : "other")
        let status = end.error == nil ? "completed" : end.error == .canceled ? "canceled" : "failed"
        Counter(label: "meshnode_agent_steps_total", dimensions: [kind, ("status", status)]).increment()
        Timer(label: "meshnode_agent_step_seconds", dimensions: [kind]).recordMilliseconds(milliseconds)
        guard let usage = end.usage?.bounded else { return }
        let agent = self.label(agent: agent)
        let labels = [("agent", agent), ("model", self.label(model: end.model ?? "", of: agent))]
        for (type, count) in [("input", usage.tokensIn), ("output", usage.tokensOut)] {
            Counter(label: "meshnode_agent_tokens_total", dimensions: labels + [("type", type)]).increment(by: count)
        }
        FloatingPointCounter(label: "meshnode_agent_cost_total", dimensions: labels).increment(by: usage.cost)
    }

    func label(agent: String) -> String {
        self.known.withLock { known in
            if known.agents.count < Self.agentsMax { known.agents.insert(agent) }
            return known.agents.contains(agent) ? agent : Self.overflow
        }
    }

    func label(model: String, of agent: String) -> String {
        self.known.withLock { known in
            if known.models.count < Self.modelsMax { known.models.insert([agent, model]) }
            return known.models.contains([agent, model]) ? model : Self.overflow
        }
    }
}
