internal import HTTPTypes
internal import MeshAPI
internal import MeshAgents
internal import MeshCore

/// The routes that a caller with a namespace may use, if its role allows them. All others are closed to it.
enum NamespacedRoutes {
    private enum Rule {
        /// The handler reaches data only through the caller's `AgentService`, or limits itself to `Caller.namespace`.
        case scoped
        /// `{name}` is an agent of the namespace. Sharing an agent shares neither its data nor control of it.
        case ownAgent
        /// Like `ownAgent`, but the files of the caller's own session with a shared agent are open too.
        case files
        case ownSchedule
        /// `**` is the path of one of the namespace's actors.
        case ownActor
    }

    private static let table: [Rule: String] = [
        .scoped: """
        GET /v1/whoami
        GET /openapi.json
        GET /v1/usage
        GET /v1/sessions
        GET /v1/tools
        GET /v1/tools/builtin
        GET /v1/agents
        GET /v1/agents/{name}
        GET /v1/agents/{name}/chain
        GET /v1/agents/{name}/graph
        POST /v1/agents/{name}/run
        POST /v1/agents/{name}/evaluate
        GET,POST /v1/cases
        GET,DELETE /v1/agents/{name}/sessions/{session}
        GET /v1/ws/agent/{name}
        GET /v1/runs
        GET,DELETE /v1/runs/{id}
        GET /v1/runs/{id}/events
        GET /v1/runs/{id}/steps
        GET /v1/runs/{id}/steps/**
        GET /v1/runs/{id}/files/{index}
        POST /v1/runs/{id}/cancel
        POST /v1/runs/{id}/resume
        POST /v1/runs/{id}/retry
        POST /v1/runs/{id}/signals/{name}
        POST /v1/runs/cancel
        POST /v1/runs/retry
        POST /v1/runs/delete
        DELETE /v1/users/{user}
        GET,DELETE /v1/memory/{name}/history/{session}
        GET /v1/memory/{name}/semantic
        GET,DELETE /v1/memory/{name}/episodic
        GET /v1/models
        GET /v1/models/{name}
        POST /v1/chat/completions
        POST /v1/embeddings
        POST /v1/responses
        GET,DELETE /v1/responses/{id}
        POST /v1/responses/{id}/cancel
        POST /agui/{name}
        GET /v1/workflows
        GET /v1/workflows/%
        GET /v1/workflows/approvals
        GET /v1/workflows/{name}
        POST /v1/workflows/{name}/run
        GET /v1/workflows/runs/{id}
        POST /v1/workflows/runs/{id}/resume
        POST /v1/workflows/runs/{id}/approve
        POST /v1/workflows/runs/{id}/reject
        GET,POST /mcp
        POST /a2a/{name}
        POST /a2a/{name}/message:send
        POST /a2a/{name}/message:stream
        GET /a2a/{name}/extendedAgentCard
        GET /a2a/{name}/tasks
        GET /a2a/{name}/tasks/{id}
        GET,POST /a2a/{name}/tasks/{id}:subscribe
        POST /a2a/{name}/tasks/{id}:cancel
        GET,POST /a2a/{name}/tasks/{id}/pushNotificationConfigs
        GET,DELETE /a2a/{name}/tasks/{id}/pushNotificationConfigs/{config}
        GET /a2a/{name}/v1/card
        POST /a2a/{name}/v1/message:send
        POST /a2a/{name}/v1/message:stream
        GET /a2a/{name}/v1/tasks
        GET /a2a/{name}/v1/tasks/{id}
        GET,POST /a2a/{name}/v1/tasks/{id}:subscribe
        POST /a2a/{name}/v1/tasks/{id}:cancel
        GET,POST /a2a/{name}/v1/tasks/{id}/pushNotificationConfigs
        GET,DELETE /a2a/{name}/v1/tasks/{id}/pushNotificationConfigs/{config}
        GET /v1/audit
        GET /v1/workers
        GET /v1/workers/connect
        GET /v1/workers/check
        GET /v1/versions
        GET /v1/kv
        GET,PUT,DELETE /v1/kv/**
        GET /v1/artifacts
        GET,PUT,DELETE /v1/artifacts/**
        GET,POST /v1/subjects/**
        GET,POST /v1/definitions
        GET,DELETE /v1/definitions/{name}
        POST /v1/drafts
        GET,PUT /v1/drafts/{name}
        POST /v1/drafts/{name}/run
        GET /v1/schedules
        POST /v1/rag/query
        POST /v1/rag/ingest
        GET,POST /v1/rag/pipelines
        GET,PUT,DELETE /v1/rag/pipelines/{name}
        GET,PUT,DELETE /v1/rag/pipelines/{name}/documents
        """,
        .ownAgent: """
        PUT /v1/agents/{name}/version
        DELETE /v1/agents/{name}/files
        PUT,DELETE /v1/agents/{name}/files/**
        DELETE /v1/memory/{name}/semantic
        """,
        .files: """
        GET /v1/agents/{name}/files
        GET /v1/agents/{name}/files/**
        """,
        .ownSchedule: "GET /v1/schedules/{name}",
        .ownActor: """
        POST /v1/send/**
        POST /v1/call/**
        """,
    ]

    private static let rules: [String: Rule] = table.reduce(into: [:]) { rules, entry in
        for words in entry.value.split(separator: "\n").map({ $0.split(separator: " ") }) {
            for method in words[0].split(separator: ",") { rules["\(method) \(words[1])"] = entry.key }
        }
    }

    private static func rule(for route: Route) -> Rule? {
        route.access == .anyone ? .scoped : self.rules["\(route.method.rawValue) \(route.path)"]
    }

    static func contains(_ route: Route) -> Bool { self.rule(for: route) != nil }

    static func admit(_ caller: Caller, to route: Route) throws(AccessError) {
        guard let namespace = caller.namespace, !self.contains(route) else { return }
        throw AccessError(
            .forbidden, "a caller in the namespace \(namespace) may not use \(route.method.rawValue) \(route.path)",
            hint: "it concerns the whole mesh; use a key without a namespace")
    }

    /// Throws `notFound` if the request's path names something outside the caller's namespace.
    static func checkTarget(of request: RoutedRequest, _ route: Route) throws {
        guard let namespace = request.caller.namespace, let rule = self.rule(for: route) else { return }
        func require(_ found: String?, _ target: String) throws(MeshError) {
            guard found != namespace else { return }
            throw MeshError(.notFound, "the namespace \(namespace) has no \(printable(String(target.prefix(200))))")
        }
        let namespaces = request.policy.namespaces
        switch rule {
        case .scoped: break
        case .files where request.query["session"] != nil && request.query["owner"] ?? request.query["run"] == nil:
            break
        case .ownAgent, .files:
            try require(namespaces?.namespace(of: AgentCatalog.key(of: request["name"])), "agent '\(request["name"])'")
        case .ownSchedule:
            try require(namespaces?.namespace(of: "schedule/" + request["name"]), "schedule '\(request["name"])'")
        case .ownActor:
            let path = try ActorPath(request["**"])
            try require(namespaces?.namespace(ofActor: path), "actor at \(path)")
        }
    }
}

extension RoutedRequest {
    /// The namespace whose keys, artifacts and subjects the request is about: the caller's, or the one that a caller
    /// without one names. Nil for those of no namespace.
    func storeNamespace() async throws -> String? {
        guard let named = self.query["namespace"].map(String.init), named != self.caller.namespace else {
            return self.caller.namespace
        }
        if let own = self.caller.namespace {
            throw AccessError(.forbidden, "a caller in the namespace \(own) may not name another")
        }
        try Namespaces.check(name: named)
        try await self.policy.namespaces?.mesh.awaitSupport(of: .namespaces)
        return named
    }
}
