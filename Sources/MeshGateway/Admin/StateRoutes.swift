internal import HTTPTypes
internal import HummingbirdCore
public import MeshAPI
internal import MeshCore
internal import NIOCore

/// The stored data of actors, and restarts of their handlers.
public struct StateRoutes: RouteGroup {
    private let actors: any ActorAdministration

    public init(_ actors: any ActorAdministration) { self.actors = actors }

    public func register(in routes: inout Routes) {
        routes.add(.get, "/v1/state", label: "state", query: ["prefix", "after"]) {
            .json(
                try await self.actors.storedActors(prefix: $0.actorPrefix(), after: $0.query["after"].map(String.init)))
        }
        routes.add(.get, "/v1/state/**", label: "state", query: ["after"]) { try await self.records($0) }
        // A released route keeps its access, so teams have one of their own.
        routes.add(.get, "/v1/actors/**", label: "state", teams: .ownActor, query: ["after"]) {
            try await self.records($0)
        }
        routes.add(.delete, "/v1/state/**", label: "state", options: .uninterrupted) {
            try await self.actors.erase(ActorPath($0["**"]))
            return Response(status: .noContent)
        }
        routes.add(.post, "/v1/definitions/{name}/restart", label: "restart", options: .uninterrupted) {
            .json(try await self.actors.restart(definition: $0["name"]))
        }
    }

    private func records(_ request: RoutedRequest) async throws -> Response {
        let page = try await self.actors.records(
            of: ActorPath(request["**"]), after: request.query["after"].map(String.init))
        var headers: HTTPFields = [.contentType: "application/json"]
        headers[.eTag] = jsonMembers(of: page)?["version"].map {
            "\"\(String(decoding: page[$0], as: UTF8.self))\""
        }
        return Response(
            status: .ok, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: page)))
    }
}
