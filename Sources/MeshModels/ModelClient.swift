public import AsyncHTTPClient

/// A node's connections to model servers.
public final class ModelClient: Sendable {
    /// For other requests, such as webhooks. It follows no redirects, since a request may carry a key.
    public let http: HTTPClient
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
        ModelRouter(spec) { [pools, served] in RemoteModel(candidate: $0, pools: pools, served: served) }
    }

    /// Must be called before the client is released.
    public func shutdown() async {
        for client in self.pools.clients + [self.http] { try? await client.shutdown() }
    }
}
