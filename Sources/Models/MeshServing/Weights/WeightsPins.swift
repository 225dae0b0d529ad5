internal import MeshAPI
internal import MeshPlacement
internal import Synchronization

/// Makes all replicas of a model serve the revision that the ledger has pinned.
final class WeightsPins: Sendable {
    private static let proposalTimeout = Duration.seconds(30)

    private let mesh: any MeshClient
    private let catalog: DeploymentCatalog
    private let ledger: LedgerClient
    /// What this node's replicas serve, by their ids. A repository whose revision the engine chose has no commit.
    private let served = Mutex<[Int: WeightsPin]>([:])

    init(mesh: any MeshClient, catalog: DeploymentCatalog, ledger: LedgerClient) {
        self.mesh = mesh
        self.catalog = catalog
        self.ledger = ledger
    }

    /// The revision that a replica must serve. The model's first replica chooses it.
    func pin(for fetch: ReplicaFetch) async throws -> WeightsPin {
        let (key, source) = (fetch.replica.entry.key, fetch.sources.name)
        var pin = self.pinned(key, source)
        if pin == nil {
            let subject = "the pin of " + key
            _ = try await fetch.peers.holderOrClaim(subject) { fetch.replica.progress = $0 }
            defer { fetch.peers.release(subject) }
            try? await self.ledger.refresh()
            pin = self.pinned(key, source)
            fetch.replica.progress = "choosing the revision"
            if pin == nil, let resolved = try await fetch.resolve() {
                pin = try await self.propose(resolved, for: key)
            }
        }
        let chosen = pin ?? WeightsPin(source: source, commit: nil, checksums: [:])
        self.served.withLock { $0[fetch.replica.entry.id] = chosen }
        return chosen
    }

    /// Whether another model is pinned to other versions of the same files.
    func isContested(_ pin: WeightsPin, of key: String) -> Bool {
        (self.ledger.current.pins ?? [:]).contains { other in
            other.key != key && other.value.checksums.contains { pin.checksums[$0.key] ?? $0.value != $0.value }
        }
    }

    /// Handles the replicas that started without a pin. The first one's revision is pinned, and
    /// those with another are replaced.
    func changes(for replicas: [LocalReplica]) -> [Ledger.Change] {
        let running = Set(replicas.filter { !$0.hasEnded && $0.stopBy == nil }.map(\.entry.id))
        let served = self.served.withLock { served in
            served = served.filter { running.contains($0.key) }
            return served
        }
        let ledger = self.ledger.current
        return ledger.replicas.compactMap { entry -> Ledger.Change? in
            guard entry.isReady, let own = served[entry.id], self.isCurrent(own, for: entry.key) else { return nil }
            guard let pin = self.pinned(entry.key, own.source) else {
                return own.commit == nil && own.checksums.isEmpty ? nil : .pin(key: entry.key, pin: own)
            }
            let isPinned = own.checksums.isEmpty ? own.commit == pin.commit : own.checksums == pin.checksums
            guard !isPinned, ledger.replicas(of: entry.key).count(where: { $0.isReady }) > 1 else { return nil }
            return .stopIfSpare(id: entry.id, reason: "its weights are not the pinned ones")
        }
    }

    private func pinned(_ key: String, _ source: String) -> WeightsPin? {
        self.ledger.current.pin(of: key).flatMap { $0.source == source ? $0 : nil }
    }

    /// A replica of an earlier definition must not replace the pin of the current one.
    private func isCurrent(_ pin: WeightsPin, for key: String) -> Bool {
        self.catalog[key].flatMap { HubSources($0) }?.name == pin.source
    }

    /// Returns the pin that has won.
    private func propose(_ pin: WeightsPin, for key: String) async throws -> WeightsPin {
        let deadline = ContinuousClock.now + Self.proposalTimeout
        while self.isCurrent(pin, for: key) {
            try? await self.ledger.send(.report(changes: [.pin(key: key, pin: pin)]))
            if let winner = self.pinned(key, pin.source) { return winner }
            guard ContinuousClock.now < deadline else {
                throw ReplicaFailure("the revision of the weights cannot be stored; check that the mesh has a quorum")
            }
            try await Task.sleep(for: .milliseconds(500))
        }
        return pin
    }
}
