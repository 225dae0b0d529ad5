public import MeshRuns

/// A node's connections to model servers.
public final class ModelClient: Sendable {
    /// For other requests, such as webhooks. It follows no redirects, since a request may carry a key.
    public let http: OutboundClient
    private let pools: ConnectionPools
    let served: (any ServedModels)?

    /// `connectionsMax` is per server. `served` answers for the provider `mesh`.
    public init(connectionsMax: Int, served: (any ServedModels)? = nil) {
        self.served = served
        self.http = ConnectionPools.client(connectionsMax: connectionsMax)
        self.pools = ConnectionPools(connectionsMax: connectionsMax)
    }

    /// The result remembers failures and latencies, so keep it for as long as its definition is in use.
    public func model(for spec: ModelSpec) -> any ChatModel {
        ModelRouter(spec) { self.model(for: $0) }
    }

    func model(for candidate: ModelCandidate) -> any ChatModel {
        RemoteModel(candidate: candidate, pools: self.pools, served: self.served)
    }

    /// Must be called before the client is released.
    public func shutdown() async {
        for client in self.pools.clients + [self.http] { await client.shutdown() }
    }
}
