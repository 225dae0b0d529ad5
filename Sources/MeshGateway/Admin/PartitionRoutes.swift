internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// Where actors and partitions are.
struct PartitionRoutes: RouteGroup {
    let control: any NodeControl

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        // A released route keeps its access, so teams have one of their own.
        for (path, teams) in [("/v1/actors", Route.Teams.closed), ("/v1/actor-list", .scoped)] {
            routes.add(.get, path, label: "actors", teams: teams, query: ["prefix", "after", "limit", "stuck"]) {
                .json(try await self.control.actors($0.actorQuery()))
            }
        }
        routes.add(.get, "/v1/explain/**", label: "explain") {
            .json(try await self.control.explain(ActorPath($0["**"])))
        }
        routes.add(.get, "/v1/partitions", label: "partitions", access: .observe) { _ in
            .json(try await self.control.partitions())
        }
        routes.add(.get, "/v1/partitions/verify", label: "partitions") { _ in
            .json(try await self.control.verifyPartitions())
        }
    }
}
