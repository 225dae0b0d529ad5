internal import HTTPTypes
internal import HummingbirdCore
internal import MeshCore

/// The WebSocket that carries a client's requests.
struct ConnectRoutes: RouteGroup {
    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/connect", label: "connect", teams: .scoped, access: .answer, options: .uncounted) {
            request in
            try await .webSocket(for: request) { socket in
                guard let service = request.connection?.service else { return }
                await ClientConnection(openedBy: request, service: service).serve(socket)
            }
        }
    }
}
