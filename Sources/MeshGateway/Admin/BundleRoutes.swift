internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI

/// What `doctor --bundle` asks of a node.
package struct BundleRoutes: RouteGroup {
    private let collect: @Sendable () async -> JSONValue

    package var servesWhileJoining: Bool { true }

    package init(collect: @escaping @Sendable () async -> JSONValue) { self.collect = collect }

    package func register(in routes: inout Routes) {
        routes.add(.get, "/v1/doctor/bundle", label: "doctor") { _ in .json(await self.collect()) }
    }
}
