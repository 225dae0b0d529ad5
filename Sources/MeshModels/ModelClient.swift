public import AsyncHTTPClient
internal import NIOCore

/// A node's connections to model servers.
public final class ModelClient: Sendable {
    /// Follows no redirects, since a request may carry a key.
    public let http: HTTPClient

    /// `connectionsMax` is per server.
    public init(connectionsMax: Int) {
        var configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.timeout.connect = .seconds(10)
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = max(1, connectionsMax)
        configuration.connectionPool.retryConnectionEstablishment = false
        // With HTTP/2 the client opens few connections, and servers allow about 100 streams on each.
        configuration.httpVersion = .http1Only
        self.http = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
    }

    public func model(for spec: ModelSpec) -> any ChatModel {
        FallbackModel(models: spec.candidates.map { RemoteModel(candidate: $0, http: self.http) })
    }

    /// Must be called before the client is released.
    public func shutdown() async {
        try? await self.http.shutdown()
    }
}
