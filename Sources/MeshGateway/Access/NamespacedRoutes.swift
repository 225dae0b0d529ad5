internal import HTTPTypes
internal import MeshAgents

/// The routes that a caller with a namespace may use, if its role allows them. All others are closed to it.
///
/// List a route only if its handler reaches data through the caller's `AgentService`, or limits itself to
/// `Caller.namespace`.
enum NamespacedRoutes {
    private static let open: Set<String> = ["GET /v1/whoami"]

    static func contains(_ route: Route) -> Bool {
        route.access == .anyone || self.open.contains("\(route.method.rawValue) \(route.path)")
    }

    static func admit(_ caller: Caller, to route: Route) throws(AccessError) {
        guard let namespace = caller.namespace, !self.contains(route) else { return }
        throw AccessError(
            .forbidden, "a caller in the namespace \(namespace) may not use \(route.method.rawValue) \(route.path)",
            hint: "it concerns the whole mesh; use a key without a namespace")
    }
}
