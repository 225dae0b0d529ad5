internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
public import MeshEngine
internal import MeshRunActors
internal import MeshServices

/// Tokens and cost, summed over a period, and the use of the disk.
public struct UsageRoutes: RouteGroup {
    private static let periodDefault: UInt64 = 30 * 86_400_000

    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        let query = ["since", "until", "by", "interval", "agent", "model", "key", "namespace"]
        routes.add(.get, "/v1/usage", label: "usage", teams: .scoped, access: .read, query: query, on: self.engine) {
            .json(try await $0.agents(self.engine).usageReports.usage(Self.query(of: $0)))
        }
        routes.add(.get, "/v1/disk", label: "usage", access: .observe, on: self.engine) { _ in
            .json(try await DiskReport(of: self.engine))
        }
    }

    private static func query(of request: RoutedRequest) throws -> UsageQuery {
        // An empty parameter is no filter.
        func parameter(_ name: String) -> String? { request.query[name].flatMap { $0.isEmpty ? nil : String($0) } }
        let now = wallClock()
        let until = try parameter("until").map { try UsageQuery.time($0, named: "until", now: now) } ?? now
        let since = try parameter("since").map { try UsageQuery.time($0, named: "since", now: now) }
        var query = UsageQuery(since: since ?? until - min(until, self.periodDefault), until: until)
        query.agent = parameter("agent")
        query.model = parameter("model")
        query.key = parameter("key")
        query.namespace = parameter("namespace")
        query.interval = parameter("interval").flatMap(UsageQuery.Interval.init)
        guard query.interval != nil || parameter("interval") == nil else {
            throw MeshError(.invalidArgument, "'interval' is hour or day")
        }
        guard let names = parameter("by")?.split(separator: ",") else { return query }
        let dimensions = names.compactMap { UsageQuery.Dimension(rawValue: String($0)) }
        guard dimensions.count == names.count else {
            throw MeshError(.invalidArgument, "'by' is a comma-separated list of agent, model, key and namespace")
        }
        query.dimensions = Set(dimensions)
        return query
    }
}
