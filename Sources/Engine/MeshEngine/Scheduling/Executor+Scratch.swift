internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshStore
internal import MeshSupport
internal import MeshWorkspaces

extension Executor {
    /// Other runs of the agent wait meanwhile, and a run works without its scratch space too.
    private static let scratchLookupTimeout = Duration.seconds(2)

    /// Puts the node first that has the scratch space of the run's workspace.
    func byScratch(of offer: Offer, _ hosts: [NodeID]) async -> [NodeID] {
        guard hosts.count > 1, !offer.needsWorker, self.engine.agent(offer.agent)?.hasScratch == true,
            let mark = try? await withTimeout(Self.scratchLookupTimeout, { try await self.scratchMark(of: offer.run) })
        else { return hosts }
        return hosts.filter { $0.description == mark.node } + hosts.filter { $0.description != mark.node }
    }

    private func scratchMark(of run: String) async throws -> ScratchMark? {
        let actors = self.engine.actors
        guard let record = try await actors.record(of: run) else { return nil }
        if record.workspace != nil {
            guard let history = try await actors.history(of: run, detail: .none) else { return nil }
            return RecordedFiles(of: history).snapshot()?.scratch
        }
        guard record.session != nil, let session = record.filesOwner else { return nil }
        return try await FileTable.read(at: session, using: actors).snapshot?.scratch
    }
}
