internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns

// The Responses API.
extension OpenAIRoutes {
    func registerResponses(in routes: inout Routes) {
        let label = "openai_responses"
        let path = "/v1/responses/{id}"
        routes.add(
            .post, "/v1/responses", label: label, teams: .scoped, access: .invoke, options: .largeBody, on: self.engine
        ) {
            let name = try Self.model(of: $0)
            let service = $0.agents(self.engine)
            var agent: AgentContract?
            if case .agent(let contract) = try self.target(named: name, service) { agent = contract }
            return try await ResponseRequest($0, model: name, agent: agent, service: service).response()
        }
        routes.add(
            .get, path, label: label, teams: .scoped, access: .read,
            query: ["stream", "starting_after", "include", "include[]", "include_obfuscation"], on: self.engine
        ) { request in
            guard try request.flag("stream") else { return try await self.retrieve(request) }
            return try await self.stream(request)
        }
        routes.add(
            .post, path + "/cancel", label: label, teams: .scoped, access: .invoke, options: [.body, .uninterrupted],
            on: self.engine
        ) { request in
            let (response, _, hasEnded) = try await AgentResponse.find(request["id"], request.agents(self.engine))
            if !hasEnded { _ = try await response.service.cancelIfOpen(response.part.run) }
            return try await self.retrieve(request)
        }
        routes.add(
            .delete, path, label: label, teams: .scoped, access: .invoke, options: .uninterrupted, on: self.engine
        ) { request in
            let (response, run, _) = try await AgentResponse.find(request["id"], request.agents(self.engine))
            if !run.status.isFinal || run.record.continuation != nil {
                _ = try await response.service.cancelIfOpen(response.part.run)
            }
            try await response.service.continuations.delete(response.part.run)
            return .json(["id": .string(request["id"]), "object": "response", "deleted": true] as JSONValue)
        }
    }

    private func retrieve(_ request: RoutedRequest) async throws -> Response {
        let (response, run, hasEnded) = try await AgentResponse.find(request["id"], request.agents(self.engine))
        guard !hasEnded else { return .json(response.json(try await response.outcome())) }
        return .json(JSONValue.object(response.json(status: run.status == .pending ? "queued" : "in_progress")))
    }

    private func stream(_ request: RoutedRequest) async throws -> Response {
        let response = try await AgentResponse.find(request["id"], request.agents(self.engine)).response
        guard let after = Int(request.query["starting_after"] ?? "-1"), -1..<(1 << 53) ~= after else {
            throw MeshError(.invalidArgument, "starting_after must be the sequence_number of an event")
        }
        guard after < 0 || response.settings.isBackground else {
            throw MeshError(
                .invalidArgument, "only the stream of a background response can be resumed",
                hint: "leave out starting_after")
        }
        return .eventStream { stream in
            var events = ResponseEvents(response, after: after)
            try await events.write(to: &stream, owns: false)
        }
    }
}
