internal import Glibc
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshWorkers
internal import Synchronization

/// Says "Ready" once the definitions are applied and every worker serves its agents, and otherwise what is missing.
final class DevReadiness: Sendable {
    private enum Verdict: Equatable {
        case ready
        case waiting(for: [String])
        case failed([String])
    }

    /// How long workers may take before they are named.
    private static let waitLimit = Duration.seconds(10)

    let warnings: DevWarnings
    private let mesh: DevMesh
    private let workers: DevWorkers
    private let applied = Mutex<Result<[DefinitionView], MeshError>?>(nil)

    init(mesh: DevMesh, workers: DevWorkers) {
        self.mesh = mesh
        self.workers = workers
        self.warnings = DevWarnings(hasWorkers: !workers.isEmpty)
    }

    func note(_ result: Result<[DefinitionView], MeshError>) { self.applied.withLock { $0 = result } }

    /// Until the task is cancelled.
    func run() async {
        var said = Verdict?.none
        var hasBeenReady = false
        var began = ContinuousClock.now
        repeat {
            guard let verdict = await self.verdict(isReady: said == .ready), verdict != said else { continue }
            switch verdict {
            case .waiting(let names):
                guard .now - began > Self.waitLimit, !hasBeenReady else { continue }
                printLine(printable("Waiting for \(names.joined(separator: "; ")) to serve its agents"))
            case .failed(let names):
                await self.warnings.release(in: self.mesh)
                let text = "Not ready: \(names.joined(separator: "; ")) failed. Fix the error above, and save."
                let lines = said == nil ? DevText.dashboard(of: self.mesh.nodes[0]) : []
                (lines + [Style.bad.applied(to: printable(text), color: Terminal.hasColor)]).forEach(printLine)
            case .ready where hasBeenReady: printLine("Ready.")
            case .ready:
                await self.warnings.release(in: self.mesh)
                let definitions = self.applied.withLock { try? $0?.get() } ?? []
                let hasWorkers = self.workers.states?.isEmpty == false
                DevText.nextSteps(for: self.mesh.nodes[0], definitions: definitions, hasWorkers: hasWorkers)
                    .forEach(printLine)
                hasBeenReady = true
            }
            said = verdict
            began = .now
        } while (try? await Task.sleep(for: .milliseconds(said == .ready ? 250 : 25))) != nil
    }

    /// Nil while the directory is being read.
    private func verdict(isReady: Bool) async -> Verdict? {
        guard let applied = self.applied.withLock({ $0 }), let states = self.workers.states else { return nil }
        var failed = states.filter { $0.value == .failed }.keys.sorted()
        if case .failure = applied { failed.append("a definition") }
        guard failed.isEmpty else { return .failed(failed) }
        guard !isReady, !states.isEmpty else { return .ready }
        let serving = (try? await self.servingSessions()) ?? []
        let missing = states.filter { !serving.map(DevWorkers.State.running).contains($0.value) }.keys.sorted()
        return missing.isEmpty ? .ready : .waiting(for: missing)
    }

    /// The sessions of the processes whose agents can be called. A worker's instance is `HOST-PID-RANDOM`.
    private func servingSessions() async throws -> [Int32] {
        try await self.mesh.withClient { node in
            var sessions: [Int32] = []
            for worker in try await node.decoded(WorkerList.self, "/v1/workers").value.workers {
                guard let pid = worker.instance.split(separator: "-").dropLast().last.flatMap({ Int32($0) }) else {
                    continue
                }
                if let agent = worker.agents.last { _ = try await node.request("GET", "/v1/agents/\(agent)") }
                sessions.append(getsid(pid))
            }
            return sessions
        }
    }
}
