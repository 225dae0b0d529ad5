internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

// Retries, signals and bulk commands.
extension RunRoutes {
    func registerOperating(in routes: inout Routes) {
        let options: Route.Options = [.body, .uninterrupted]
        routes.add(
            .post, "/v1/runs/{id}/retry", label: "retry", teams: .scoped, access: .invoke, query: ["follow"],
            options: options,
            on: self.engine
        ) {
            try await self.retry($0)
        }
        routes.add(
            .get, "/v1/runs/{id}/retry", label: "retry", teams: .scoped, access: .read,
            query: ["follow", "from", "accept_changes"], on: self.engine
        ) { request in
            .json(
                try await request.agents(self.engine).retries.preview(
                    self.followedRun(request),
                    RetryRequest(
                        forkingFrom: request.query["from"].map(String.init),
                        acceptsChanges: request.flag("accept_changes"))))
        }
        routes.add(
            .post, "/v1/runs/{id}/signals/{name}", label: "signals", teams: .scoped, access: .invoke, options: options,
            on: self.engine
        ) {
            try await self.signal($0)
        }
        for action in BulkCommand.Action.allCases {
            let accepted = RunQuery.filters + ["dry_run"] + (action == .retry ? ["accept_changes"] : [])
            routes.add(
                .post, "/v1/runs/\(action.rawValue)", label: "bulk", teams: .scoped, access: .invoke, query: accepted,
                options: options,
                on: self.engine
            ) {
                try await self.perform(action, RunQuery(bulk: $0, accepted: accepted), for: $0)
            }
        }
    }

    private func retry(_ request: RoutedRequest) async throws -> Response {
        let body = try request.fields(
            ["from", "accept_changes", "settle", "match_by_input"],
            example: #"{"settle": {"pay#0": {"execute": true}}}"#)
        let step = body["from"] ?? .null
        let accepts = body["accept_changes"] ?? .null
        guard step == .null || step.string != nil, [.null, true, false].contains(accepts) else {
            throw MeshError(.invalidArgument, "'from' is the key of a step, and 'accept_changes' is true or false")
        }
        let service = request.agents(self.engine)
        var asked = RetryRequest(forkingFrom: step.string, acceptsChanges: accepts == true)
        guard case let matches = body["match_by_input"] ?? .null, [.null, true, false].contains(matches) else {
            throw MeshError(.invalidArgument, "'match_by_input' is true or false")
        }
        asked.matchesByInput = matches == true
        asked.settlements = try Self.settlements(in: body["settle"] ?? .null)
        let retry = try await service.retries.retry(self.followedRun(request), asked)
        var view = try await service.run(retry.id).view
        view.discards = retry.discards
        return .json(view, status: .accepted, headers: [.location: "/v1/runs/\(retry.id)"])
    }

    private static func settlements(in value: JSONValue) throws -> [String: Settlement] {
        let hint = #"write {"settle": {"pay#0": {"execute": true}, "pay#1": {"result": "receipt 7"}}}"#
        guard let steps = value == .null ? [:] : value.object?.dictionary else {
            throw MeshError(.invalidArgument, "'settle' is an object with the keys of steps", hint: hint)
        }
        return try steps.mapValues { decision in
            if decision == ["execute": true] { return .execute }
            if decision.object?.count == 1, let result = decision["result"] { return .result(result) }
            throw MeshError(.invalidArgument, "each step in 'settle' has either 'execute' or 'result'", hint: hint)
        }
    }

    private func signal(_ request: RoutedRequest) async throws -> Response {
        let input = try request.fields(["input"], example: #"{"input": {"paid": 20}}"#)["input"] ?? .null
        let run = try await request.agents(self.engine).signal(
            request.runID(self.engine), name: request["name"], input: input, idempotencyKey: request.idempotencyKey())
        return .json(["run": run, "name": request["name"]], status: .accepted)
    }

    private func perform(_ action: BulkCommand.Action, _ query: RunQuery, for request: RoutedRequest) async throws
        -> Response
    {
        var command = try BulkCommand(action, query.filter())
        command.isDryRun = try query.flag("dry_run") == true
        command.acceptsChanges = try query.flag("accept_changes") == true
        let service = request.agents(self.engine)
        guard request.headers[.accept]?.contains(EventStream.contentType) == true else {
            return .json(try await service.bulk.perform(command) { _, _ in })
        }
        return .eventStream { [command] stream in
            do {
                let outcome = try await service.bulk.perform(command) {
                    try await stream.send("progress", json: ["done": $0, "total": $1])
                }
                try await stream.send("done", json: outcome)
            } catch {
                try await stream.send("error", json: ["error": AgentError(wrapping: error)])
            }
        }
    }
}
