internal import HTTPTypes
internal import HummingbirdCore
internal import MeshCore

/// The WebSocket that carries a client's requests.
struct ConnectRoutes: RouteGroup {
    static let path = "/v1/connect"

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(
            .get, Self.path, label: "connect", teams: .scoped, access: .answer, options: [.uncounted, .tokenInFrame]
        ) { request in
            let login = try request.connection.map { try ConnectionLogin(request, on: $0) }
            // The closure lives as long as the connection, so it does not capture the request.
            let client = login.map { ClientConnection($0) }
            return try await .webSocket(for: request, within: login?.allowance) { await client?.serve($0) }
        }
    }
}
