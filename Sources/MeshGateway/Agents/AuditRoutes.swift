internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshEngine
internal import MeshRunActors
internal import MeshServices

/// The audit log.
public struct AuditRoutes: RouteGroup {
    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        let query = ["action", "subject", "credential", "since", "until", "after", "limit"]
        routes.add(.get, "/v1/audit", label: "audit", teams: .scoped, access: .observe, query: query, on: self.engine) {
            request in
            let query = RunQuery(listing: request)
            let limit = try pageLimit(query["limit"], default: 100, max: 1_000)
            var filter = AuditFilter()
            filter.action = query["action"]
            filter.subject = query["subject"]
            filter.credential = query["credential"]
            filter.since = try query["since"].map { try UsageQuery.time($0, named: "since", now: wallClock()) }
            filter.until = try query["until"].map { try UsageQuery.time($0, named: "until", now: wallClock()) }
            return .json(
                try await request.agents(self.engine).auditLog.audit(filter, after: query["after"], limit: limit))
        }
    }
}
