internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshGateway
internal import MeshJournal
package import MeshModels

/// The OpenAI API. `model` names a served model or an agent.
package struct OpenAIRoutes: RouteGroup {
    enum Target {
        case served(ServedCall)
        case agent(AgentContract)
    }

    /// All that is decoded of a request for a served model.
    private struct Head: Decodable {
        var model: String
    }

    /// Selects an agent even if a served model has its name.
    private static let agentPrefix = "agent/"

    let engine: Engine
    private let served: (any ServedModels)?

    package init(_ engine: Engine, served: (any ServedModels)?) {
        self.engine = engine
        self.served = served
    }

    package func register(in routes: inout Routes) {
        routes.dialects.append(OpenAIDialect())
        routes.add(.get, "/v1/models", label: "openai_models", teams: .scoped, access: .read, on: self.engine) {
            request in
            .json(
                ["object": "list", "data": .array(self.names(request.agents(self.engine)).map(self.entry))] as JSONValue
            )
        }
        routes.add(.get, "/v1/models/{name}", label: "openai_models", teams: .scoped, access: .read, on: self.engine) {
            request in
            _ = try self.target(named: request["name"], request.agents(self.engine))
            return .json(self.entry(request["name"]))
        }
        routes.add(
            .post, "/v1/chat/completions", label: "openai_chat", teams: .scoped, access: .invoke, options: .largeBody,
            on: self.engine
        ) { request in
            let name = try Self.model(of: request)
            switch try self.target(named: name, request.agents(self.engine)) {
            case .served(let call):
                var response = try await call.response(to: request, at: "/v1/chat/completions")
                if request.headers[.sessionName] != nil { response.headers[.ignoredParameters] = "Meshnode-Session" }
                return response
            case .agent(let agent):
                return try await AgentCompletion(
                    request, model: name, agent: agent, service: request.agents(self.engine)
                ).response()
            }
        }
        self.registerResponses(in: &routes)
        self.registerServed(in: &routes)
    }

    private func names(_ service: AgentService) -> [String] {
        let served = (self.served?.names ?? []).filter(service.permissions.mayUse(model:))
        return served + service.agents().map { served.contains($0.name) ? Self.agentPrefix + $0.name : $0.name }
    }

    /// Definitions have no time of creation, and clients require the field.
    private func entry(_ name: String) -> JSONValue {
        let kind: JSONValue = self.served?.names.contains(name) == true ? "model" : "agent"
        return ["id": .string(name), "object": "model", "created": 0, "owned_by": "meshnode", "kind": kind]
    }

    static func model(of request: RoutedRequest) throws(MeshError) -> String {
        guard let head = try? JSON.decode(Head.self, from: request.body) else {
            throw MeshError(
                .invalidArgument, "the body must be a JSON object with the string 'model'",
                hint: "GET /v1/models lists the names")
        }
        return head.model
    }

    func target(named name: String, _ service: AgentService) throws -> Target {
        if let served = self.served, served.names.contains(name), service.permissions.mayUse(model: name) {
            return .served(ServedCall(models: served, model: name, service: service))
        }
        do {
            let agent = name.hasPrefix(Self.agentPrefix) ? String(name.dropFirst(Self.agentPrefix.count)) : name
            return .agent(try service.agent(agent))
        } catch let error as MeshError where error.code == .notFound {
            let guess = nearest(to: String(name.prefix(64)), among: self.names(service))
            throw HTTPFailure(
                .notFound, "model_not_found", "there is no model or agent '\(name.prefix(64))'",
                hint: guess.map { "did you mean '\($0)'?" } ?? "GET /v1/models lists them")
        }
    }
}
