internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshWorkers

/// The version of a child's agent that its parent's worker serves. The parent's code was written for that one.
struct InheritedVersion {
    private let code: WorkerVersion
    /// The agent's stored contract is that of other code, so only the worker can check the input.
    let hasOwnContract: Bool

    /// Nil if the child goes where any new run goes.
    init?(of agent: String, from worker: WorkerChannel?, in engine: Engine) {
        guard let code = worker?.versions[agent], code.name != nil,
            let deployment = engine.deployment(of: agent), let attached = engine.workers?.versions(of: agent),
            attached.contains(code) || engine.workers?.retiredVersions(of: agent).contains(code) == true
        else { return nil }
        if let pinned = deployment.pinned, pinned != code.version, attached.contains(where: { $0.version == pinned }) {
            return nil
        }
        self.code = code
        self.hasOwnContract = code != deployment.code
    }

    /// Only a worker's own node has its contract. The mesh's limits and namespace stay as they are stored.
    func apply(to request: inout RunRequest, in engine: Engine) throws {
        request.definition.release = nil
        request.code = self.code
        request.inheritsCode = true
        guard self.hasOwnContract, let json = engine.workers?.localContract(of: request.agent, at: self.code) else {
            return
        }
        let own = try JSON.decode(FunctionSpec.self, from: JSON.encode(json))
        var spec = try JSON.decode(FunctionSpec.self, from: request.definition.spec.utf8)
        spec.streaming = own.streaming
        spec.chunkSchema = own.chunkSchema
        if own.recordsSteps == false { spec.recordsSteps = false }
        request.definition.spec = String(decoding: JSON.encode(spec), as: UTF8.self)
        request.ownTimeout = own.timeout.map { UInt64($0) }
    }
}
