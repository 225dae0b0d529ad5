internal import AsyncHTTPClient
internal import NIOCore
internal import Synchronization

/// Spreads requests over several HTTP clients.
///
/// A client scans all its connections to a server for each request, so a burst on one client takes quadratic time.
final class ConnectionPools: Sendable {
    private static let requestsPerClient = 128
    private static let clientsMax = 32

    let clients: [OutboundClient]
    /// A client with fewer requests than this gets the next one, so that light traffic reuses few connections.
    private let fillLevel: Int
    private let requests: Mutex<[Int]>

    /// `connectionsMax` is per server, and is rounded up to a multiple of the number of clients.
    init(connectionsMax: Int) {
        let count = min(max(1, connectionsMax / Self.requestsPerClient), Self.clientsMax)
        let share = (max(1, connectionsMax) - 1) / count + 1
        self.clients = (0..<count).map { _ in Self.client(connectionsMax: share) }
        self.fillLevel = min(share, Self.requestsPerClient)
        self.requests = Mutex(Array(repeating: 0, count: count))
    }

    static func client(connectionsMax: Int) -> OutboundClient {
        var configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.timeout.connect = .seconds(10)
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = max(1, connectionsMax)
        configuration.connectionPool.retryConnectionEstablishment = false
        // With HTTP/2 the client opens few connections, and servers allow about 100 streams on each.
        configuration.httpVersion = .http1Only
        return OutboundClient(configuration)
    }

    /// `body` makes one request, and reads its response.
    func withClient<Result>(_ body: (OutboundClient) async -> Result) async -> Result {
        let index = self.requests.withLock { requests in
            let index = requests.firstIndex { $0 < self.fillLevel } ?? requests.firstIndex(of: requests.min() ?? 0) ?? 0
            requests[index] += 1
            return index
        }
        defer { self.requests.withLock { $0[index] -= 1 } }
        return await body(self.clients[index])
    }
}
