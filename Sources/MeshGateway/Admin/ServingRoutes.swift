internal import HTTPTypes
internal import HummingbirdCore
public import MeshServing

/// The replicas of models and workers.
public struct ServingRoutes: RouteGroup {
    private let serving: ServingService

    public init(_ serving: ServingService) { self.serving = serving }

    public func register(in routes: inout Routes) {
        routes.add(.get, "/v1/serving", label: "serving", access: .observe) { _ in
            .json(["deployments": try await self.serving.views()])
        }
        routes.add(.get, "/v1/serving/{name}", label: "serving", access: .observe) {
            .json(try await self.serving.explain($0["name"]))
        }
    }
}
