internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshAgents
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshServices

/// Sessions: listing, reading, renaming, rewinding and deleting them.
public struct SessionRoutes: RouteGroup {
    let engine: Engine
    let tools: ToolEnvironment

    public init(_ engine: Engine, _ tools: ToolEnvironment) { (self.engine, self.tools) = (engine, tools) }

    public func register(in routes: inout Routes) {
        let session = "/v1/agents/{name}/sessions/{session}"
        routes.add(
            .get, "/v1/sessions", label: "sessions", teams: .scoped, access: .read,
            query: ["agent", "owner", "user", "q", "after", "limit"], on: self.engine
        ) {
            try await self.list($0)
        }
        routes.add(
            .get, session, label: "sessions", teams: .scoped, access: .read, query: ["after", "owner"], on: self.engine
        ) {
            .json(
                try await $0.owned(self.engine).sessions.session(
                    $0["session"], of: $0["name"], after: $0.query["after"].map(String.init))
            )
        }
        routes.add(
            .patch, session, label: "sessions", teams: .scoped, access: .invoke, query: ["owner"], options: .body,
            on: self.engine
        ) {
            try await self.rename($0)
        }
        routes.add(
            .post, session + "/rewind", label: "sessions", teams: .scoped, access: .invoke, query: ["owner"],
            options: [.body, .uninterrupted], on: self.engine
        ) {
            try await Self.reportingStores($0, self.rewind)
        }
        routes.add(
            .delete, session, label: "sessions", teams: .scoped, access: .invoke, query: ["owner", "runs"],
            options: .uninterrupted, on: self.engine
        ) {
            try await Self.reportingStores($0, self.delete)
        }
    }

    private func list(_ request: RoutedRequest) async throws -> Response {
        // An empty parameter is no filter.
        func given(_ name: String) -> String? { request.value(name).flatMap { $0.isEmpty ? nil : $0 } }
        let filter = SessionFilter(agent: given("agent"), owner: given("owner"), user: given("user"), text: given("q"))
        let limit = try request.number("limit", in: 1...1_000) ?? 50
        return .json(try await request.agents(self.engine).sessions.list(filter, after: given("after"), limit: limit))
    }

    private func rename(_ request: RoutedRequest) async throws -> Response {
        let given = try Self.text("title", in: request, example: #"{"title": "Trip to Oslo"}"#)
        let title = try await request.owned(self.engine).sessions.rename(
            request["session"], of: request["name"], to: given)
        return .json(["title": title.map(JSONValue.string) ?? .null] as JSONValue)
    }

    private func rewind(_ request: RoutedRequest) async throws -> Response {
        let body = (try? JSON.decode(JSONValue.self, from: request.body))?.object
        let keepsFiles = body?["keep_files"]
        let lastSeen = body?["last_seen"]
        guard let id = body?["before"]?.string,
            body?.keys.allSatisfy({ ["before", "keep_files", "last_seen"].contains($0) }) == true,
            keepsFiles == nil || keepsFiles == true || keepsFiles == false, lastSeen == nil || lastSeen?.string != nil
        else {
            throw MeshError(
                .invalidArgument,
                "the body is a JSON object with only the string 'before', and perhaps the boolean 'keep_files' "
                    + "and the string 'last_seen'",
                hint: #"send {"before": "MESSAGE_ID"}"#)
        }
        let service = try request.owned(self.engine)
        return .json(
            try await service.sessions.rewind(
                request["session"], of: request["name"], before: id, lastSeen: lastSeen?.string,
                keepsFiles: keepsFiles == true, memory: self.tools.memory().owned(by: service.caller.id)))
    }

    private func delete(_ request: RoutedRequest) async throws -> Response {
        let (service, name, agent) = (try request.owned(self.engine), request["session"], request["name"])
        // Either default would be wrong for someone: one loses runs, and the other leaves memories that reach prompts.
        guard request.query["runs"] != nil else {
            throw MeshError(
                .invalidArgument, "nothing was deleted, because the request does not say whether to delete the runs",
                hint: "add ?runs=true to delete them with their memories, or ?runs=false to keep them; "
                    + "an older command line or SDK must be upgraded for that")
        }
        if try request.flag("runs") {
            let memory = try self.tools.memory().owned(by: service.caller.id)
            try await service.sessions.deleteSession(name, of: agent, withRunsAnd: memory)
        } else {
            try await service.sessions.deleteSession(name, of: agent)
        }
        return Response(status: .noContent)
    }

    /// An external store of memories may fail.
    private static func reportingStores(_ request: RoutedRequest, _ handler: (RoutedRequest) async throws -> Response)
        async throws -> Response
    {
        do { return try await handler(request) } catch let error as AgentError {
            throw HTTPFailure(.badGateway, error.code, error.message, hint: error.hint)
        }
    }

    /// The only field of the request's body.
    private static func text(_ field: String, in request: RoutedRequest, example: String)
        throws(MeshError) -> String?
    {
        guard let body = (try? JSON.decode(JSONValue.self, from: request.body))?.object, body.count == 1,
            let value = body[field], value.string != nil || value == .null
        else {
            throw MeshError(
                .invalidArgument, "the body is a JSON object with only the string '\(field)'", hint: "send \(example)")
        }
        return value.string
    }
}
