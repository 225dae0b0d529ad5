internal import MeshAPI
public import MeshRuns
internal import Synchronization

/// A node's connections to model servers.
public final class ModelClient: Sendable {
    /// For other requests, such as webhooks. It follows no redirects, since a request may carry a key.
    public let http: OutboundClient
    private let pools: ConnectionPools
    let served: (any ServedModels)?
    let credentials: ModelCredentials
    let batchSizes = BatchSizes()
    private let windows = ContextWindows()
    private let sharing = Mutex<(any ProviderCapacity)?>(nil)

    /// Without it, every call retries by itself.
    package var capacity: (any ProviderCapacity)? {
        get { self.sharing.withLock { $0 } }
        set { self.sharing.withLock { $0 = newValue } }
    }

    /// `connectionsMax` is per server. `served` answers for the provider `mesh`. `programs` runs token commands.
    package init(connectionsMax: Int, served: (any ServedModels)? = nil, programs: ToolProgram.Runner? = nil) {
        self.served = served
        self.http = ConnectionPools.client(connectionsMax: connectionsMax)
        self.credentials = ModelCredentials(
            http: self.http, run: programs ?? { throw AgentError(.unsupported, "\($1) runs only on a node") })
        self.pools = ConnectionPools(connectionsMax: connectionsMax)
    }

    /// The result remembers failures and latencies, so keep it for as long as its definition is in use.
    public func model(for spec: ModelSpec) -> any ChatModel {
        ModelRouter(spec, client: self)
    }

    func model(for candidate: ModelCandidate) -> any ChatModel {
        RemoteModel(
            candidate: candidate, pools: self.pools, served: self.served, credentials: self.credentials,
            capacity: self.capacity, windows: self.windows)
    }

    /// Must be called before the client is released.
    public func shutdown() async {
        self.capacity = nil
        for client in self.pools.clients + [self.http] { await client.shutdown() }
    }
}
