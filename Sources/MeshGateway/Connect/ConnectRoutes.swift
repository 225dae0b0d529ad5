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
            return try await .webSocket(for: request, within: login?.allowance) { socket in
                guard let login, let service = request.connection?.service else { return }
                await ClientConnection(login, service: service).serve(socket)
            }
        }
    }
}
