public import AsyncHTTPClient

/// A node's connections to model servers.
public final class ModelClient: Sendable {
    /// For other requests, such as webhooks. It follows no redirects, since a request may carry a key.
    public let http: HTTPClient
    private let pools: ConnectionPools

    /// `connectionsMax` is per server.
    public init(connectionsMax: Int) {
        self.http = ConnectionPools.client(connectionsMax: connectionsMax)
        self.pools = ConnectionPools(connectionsMax: connectionsMax)
    }

    public func model(for spec: ModelSpec) -> any ChatModel {
        FallbackModel(models: spec.candidates.map { RemoteModel(candidate: $0, pools: self.pools) })
    }

    /// Must be called before the client is released.
    public func shutdown() async {
        for client in self.pools.clients + [self.http] { try? await client.shutdown() }
    }
}
