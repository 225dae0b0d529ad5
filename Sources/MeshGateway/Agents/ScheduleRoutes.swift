internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
package import MeshServices

/// Schedules: list, read, set and cancel. Only admins use them, since a scheduled run has no owner.
/// The admin of a namespace reads, pauses and runs those that it has applied as definitions.
package struct ScheduleRoutes: RouteGroup {
    let schedules: ScheduleService

    package init(_ schedules: ScheduleService) { self.schedules = schedules }

    package func register(in routes: inout Routes) {
        let path = "/v1/schedules/{name}"
        let engine = self.schedules.engine
        routes.add(.get, "/v1/schedules", label: "schedules", teams: .scoped, access: .admin, on: engine) { request in
            let namespaces = request.agents(engine).namespaces
            let views = try await self.schedules.views().filter { view in
                request.caller.sees(namespace: namespaces.namespace(of: "schedule/" + (view["name"]?.text ?? "")))
            }
            return .json(["schedules": views])
        }
        routes.add(.get, path, label: "schedules", teams: .ownSchedule, access: .admin, on: engine) {
            .json(try await self.schedules.view(of: $0["name"]))
        }
        routes.add(.put, path, label: "schedules", access: .admin, options: [.body, .uninterrupted], on: engine) {
            .json(
                try await self.schedules.set(
                    $0["name"], to: Self.plan(in: $0.body), as: $0.caller, idempotencyKey: $0.idempotencyKey()))
        }
        for action in ScheduleService.Action.allCases {
            routes.add(
                .post, "\(path)/\(action)", label: "schedules", teams: .ownSchedule, access: .admin,
                options: .uninterrupted, on: engine
            ) {
                .json(
                    try await self.schedules.perform(
                        action, on: $0["name"], as: $0.caller, idempotencyKey: $0.idempotencyKey()))
            }
        }
        routes.add(.delete, path, label: "schedules", access: .admin, options: .uninterrupted, on: engine) {
            try await self.schedules.cancel($0["name"])
            return Response(status: .noContent)
        }
    }

    private static func plan(in body: [UInt8]) throws(MeshError) -> JSONObject {
        do { try AgentLimits.checkUnparsed(body, as: "the schedule") } catch {
            throw MeshError(.tooLarge, error.message, hint: error.hint)
        }
        guard let plan = (try? JSON.decode(JSONValue.self, from: body))?.object else {
            throw MeshError(
                .invalidArgument, "the body is not a JSON object",
                hint: #"send JSON such as {"agent": "report", "input": "Hello", "cron": "0 9 * * *"}"#)
        }
        return plan
    }
}
