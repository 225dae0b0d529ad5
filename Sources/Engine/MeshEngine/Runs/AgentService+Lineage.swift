internal import MeshJournal

extension AgentService {
    package var continuations: Continuations { Continuations(service: self) }

    /// The run that has taken over from this one, after all continuations and retries; the id itself if none has.
    public func latest(of id: String) async throws -> String {
        guard var lineage = try await self.actors.record(of: id)?.lineage, lineage.next != nil else { return id }
        if let origin = lineage.origin, let latest = try await self.actors.record(of: origin)?.lineage?.latest,
            latest != id
        {
            lineage.latest = latest
        }
        var id = id
        for _ in 0..<Lineage.hopsMax {
            guard let successor = lineage.successor else { return id }
            id = successor
            lineage = try await self.actors.record(of: id)?.lineage ?? Lineage()
        }
        throw Lineage.tooFast(id)
    }
}
