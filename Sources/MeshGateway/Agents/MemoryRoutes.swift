internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshAgents
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshServices

/// Memory, RAG and the built-in tools, with Astromesh's paths and fields.
public struct MemoryRoutes: RouteGroup {
    private typealias Handler = @Sendable (RoutedRequest, MemoryService) async throws -> Response

    let engine: Engine
    let tools: ToolEnvironment
    /// Removes what erased runs have printed from the members' logs, and returns warnings.
    let eraseLogs: @Sendable () async -> [String]

    public init(_ engine: Engine, _ tools: ToolEnvironment, eraseLogs: @escaping @Sendable () async -> [String]) {
        self.engine = engine
        self.tools = tools
        self.eraseLogs = eraseLogs
    }

    public func register(in routes: inout Routes) {
        func add(
            _ method: HTTPRequest.Method, _ path: String, _ access: Route.Access, teams: Route.Teams = .scoped,
            query: [String] = [], embeds: Bool = false,
            _ handler: @escaping Handler
        ) {
            let label = String(path.dropFirst(4).prefix { $0 != "/" })
            routes.add(
                method, path, label: label, teams: teams, access: access, query: query,
                options: method == .post ? .body : method == .put ? .upload : label == "users" ? .uninterrupted : [],
                on: self.engine
            ) {
                let service = try $0.owned(self.engine)
                if label == "memory" { try service.permissions.checkMayUse($0["name"]) }
                if embeds { try await $0.agents(self.engine).budgets.checkBudget(of: nil) }
                do {
                    let request = $0
                    let memory = try self.tools.memory().owned(by: service.caller.id)
                    return try await ModelCaller.$current.withValue(ModelCaller(request.caller)) {
                        try await handler(request, memory.limited(to: service.caller.namespace))
                    }
                } catch let error
                    as AgentError
                {
                    throw HTTPFailure(.badGateway, error.code, error.message, hint: error.hint)
                }
            }
        }
        let history = "/v1/memory/{name}/history/{session}"
        let semantic = "/v1/memory/{name}/semantic"
        let episodic = "/v1/memory/{name}/episodic"
        add(.get, history, .read, query: ["limit", "owner"]) { request, _ in try await self.history(request) }
        add(.delete, history, .invoke, query: ["owner"]) { request, _ in try await self.clearHistory(request) }
        add(.get, semantic, .read, query: ["query", "top_k", "session", "user", "owner"], embeds: true) {
            try await self.search($0, $1)
        }
        add(.delete, semantic, .admin, teams: .ownAgent, query: ["run"]) {
            try await $1.forget(run: $0.value("run"), ofAgent: $0["name"])
            return Response(status: .noContent)
        }
        add(
            .get, episodic, .read, query: ["session", "user", "owner", "type", "since", "text", "before", "limit"],
            Self.episodes)
        add(.delete, episodic, .invoke, query: ["session", "owner"]) {
            try await $1.clearEpisodes(of: $0["name"], session: $0.value("session"))
            return Response(status: .noContent)
        }
        add(.delete, "/v1/users/{user}", .invoke, query: ["owner"]) {
            var erasure = try await $1.erase(user: $0["user"], for: $0.owned(self.engine))
            erasure.warnings += await self.eraseLogs()
            return .json(erasure)
        }
        add(.post, "/v1/rag/ingest", .admin, embeds: true, Self.ingest)
        add(.post, "/v1/rag/query", .work, embeds: true, Self.query)
        add(.get, "/v1/rag/pipelines", .observe) {
            .json(["pipelines": $1.pipelines().keys.sorted().map { ["name": $0] }])
        }
        add(.get, "/v1/rag/pipelines/{name}", .admin) {
            _ = try $1.pipeline($0["name"])
            return .json($1.pipelines()[$0["name"]])
        }
        let documents = "/v1/rag/pipelines/{name}/documents"
        add(.get, documents, .admin, query: ["after", "limit"], Self.documents)
        add(.put, documents, .admin, query: ["source", "path", "metadata", "encoding"], embeds: true) {
            try await self.putDocument($0, $1)
        }
        add(.delete, documents, .admin, query: ["source"]) {
            try await $1.pipeline($0["name"]).remove(source: $0.value("source"))
            return Response(status: .noContent)
        }
        for path in ["/v1/tools", "/v1/tools/builtin"] {
            add(.get, path, .read) { _, _ in
                .json(["tools": .array(Builtin.catalog), "count": .integer(Builtin.catalog.count)] as JSONValue)
            }
        }
        add(.post, "/v1/tools/execute", .admin, teams: .closed) { request, _ in try await self.execute(request) }
    }

    private func history(_ request: RoutedRequest) async throws -> Response {
        let agent = request["name"]
        let session = request["session"]
        let limit = try request.number("limit", in: 1...10_000) ?? 50
        var (turns, next): ([ChatMessage], String?) = ([], "0")
        while let cursor = next {
            do {
                let page = try await request.owned(self.engine).sessions.session(session, of: agent, after: cursor)
                let said = page.messages.map(\.chat).filter {
                    [.user, .assistant].contains($0.role) && $0.toolCalls == nil
                }
                turns = (turns + said).suffix(limit)
                next = page.next
            } catch let error as MeshError where error.code == .notFound {
                _ = try request.agents(self.engine).agent(agent)
                break
            }
        }
        let history = turns.map { ["role": .string($0.role.rawValue), "content": .string($0.content)] as JSONValue }
        let body: JSONValue = [
            "agent": .string(agent), "session_id": .string(session), "history": .array(history),
            "limit": .integer(limit),
        ]
        return .json(body)
    }

    private func clearHistory(_ request: RoutedRequest) async throws -> Response {
        let agent = request["name"]
        let session = request["session"]
        do { try await request.owned(self.engine).sessions.deleteSession(session, of: agent) } catch let error
            as MeshError
            where error.code == .notFound
        {
            _ = try request.agents(self.engine).agent(agent)
        }
        return .json(["status": "cleared", "agent": agent, "session_id": session])
    }

    private func search(_ request: RoutedRequest, _ memory: MemoryService) async throws -> Response {
        let query = request.value("query") ?? ""
        let limit = try request.number("top_k", in: 1...100) ?? 10
        var session = request.value("session")
        var user = request.value("user")
        if session == "" { session = nil }
        if let session, user == nil {
            user = try await request.owned(self.engine).sessions.user(ofSession: session, of: request["name"])
        }
        let results = try await memory.search(
            query, ofAgent: request["name"], session: session, user: user, limit: limit)
        return .json(Found(agent: request["name"], query: query, results: results, topK: limit))
    }

    @Sendable private static func episodes(_ request: RoutedRequest, _ memory: MemoryService) async throws -> Response {
        var query = EpisodeQuery(limit: try request.number("limit", in: 1...1_000) ?? 20)
        query.session = request.value("session")
        query.type = request.value("type")
        query.text = request.value("text")
        query.user = request.value("user")
        (query.since, query.before) = (request.value("since"), try request.number("before", in: 0...Int.max))
        guard query.since?.allSatisfy({ "0123456789-T:.Z".contains($0) }) ?? true else {
            throw MeshError(.invalidArgument, "since is a time in UTC, such as 2026-03-01 or 2026-03-01T12:00:00")
        }
        return .json(try await memory.episodes(of: request["name"], query))
    }

    @Sendable private static func ingest(_ request: RoutedRequest, _ memory: MemoryService) async throws -> Response {
        struct Body: Decodable {
            var pipeline: String
            var document: String
            var source: String?
            var metadata: [String: JSONValue]?
        }
        let body: Body = try request.json(like: #"{"pipeline": "docs", "document": "…", "source": "a.md"}"#)
        let pipeline = try memory.pipeline(body.pipeline)
        return .json(try await pipeline.ingest(body.document, source: body.source, metadata: body.metadata ?? [:]))
    }

    @Sendable private static func query(_ request: RoutedRequest, _ memory: MemoryService) async throws -> Response {
        let body: JSONValue = try request.json(like: #"{"pipeline": "docs", "query": "…"}"#)
        let limit = body["top_k"]?.integer
        guard let name = body["pipeline"]?.string, let query = body["query"]?.string,
            body["top_k"] ?? .null == .null || (1...RAGSpec.resultsMax).contains(limit ?? 0)
        else {
            throw MeshError(
                .invalidArgument,
                "the body needs 'pipeline' and 'query', and 'top_k' is from 1 to \(RAGSpec.resultsMax)")
        }
        // A filter that is not obeyed would show documents that its caller meant to keep apart.
        if let key = ["filters", "where", "metadata"].first(where: { ![nil, .null, [:]].contains(body[$0]) }) {
            throw MeshError(.invalidArgument, "a query has no field '\(key)'", hint: "did you mean 'filter'?")
        }
        let results = try await memory.pipeline(name).query(query, limit: limit, filter: MetadataFilter(body["filter"]))
        return .json(Found(query: query, results: results, topK: limit ?? results.count))
    }

    private func execute(_ request: RoutedRequest) async throws -> Response {
        let example = #"{"tool_name": "datetime_now", "arguments": {}}"#
        let body: JSONValue = try request.json(like: example)
        guard let name = body["tool_name"]?.string, body.depth <= AgentLimits.valueDepthMax else {
            throw MeshError(
                .invalidArgument, "the body lacks 'tool_name', or is nested too deeply", hint: "send \(example)")
        }
        let text = try await Builtin.execute(name, body["arguments"] ?? [:], using: self.tools)
        let result = (try? JSON.decode(JSONValue.self, from: text.utf8)).flatMap { $0.depth < 128 ? $0 : nil }
        return .json(["tool": .string(name), "result": result ?? .string(text), "status": "ok"] as JSONValue)
    }
}

private struct Found: Encodable {
    var agent: String?
    var query: String
    var results: [Passage]
    var topK: Int

    private enum CodingKeys: String, CodingKey {
        case agent, query, results
        case topK = "top_k"
    }
}
