internal import HTTPTypes
internal import HummingbirdCore
public import MeshAPI
public import MeshAgents
internal import MeshCore

/// A2A 1.0 over JSON-RPC and HTTP+JSON, and A2A 0.3 over JSON-RPC, for each agent.
public struct A2ARoutes: RouteGroup {
    private static let versionName = "A2A-Version"
    private static let methods: [String: (operation: A2AOperation, version: A2AVersion)] = [
        "SendMessage": (.send, .current), "message/send": (.send, .legacy),
        "SendStreamingMessage": (.stream, .current), "message/stream": (.stream, .legacy),
        "GetTask": (.get, .current), "tasks/get": (.get, .legacy),
        "ListTasks": (.list, .current), "tasks/list": (.list, .legacy),
        "CancelTask": (.cancel, .current), "tasks/cancel": (.cancel, .legacy),
        "SubscribeToTask": (.subscribe, .current), "tasks/resubscribe": (.subscribe, .legacy),
        "GetExtendedAgentCard": (.extendedCard, .current),
        "agent/getAuthenticatedExtendedCard": (.extendedCard, .legacy),
        "CreateTaskPushNotificationConfig": (.createPush, .current),
        "GetTaskPushNotificationConfig": (.getPush, .current),
        "ListTaskPushNotificationConfigs": (.listPush, .current),
        "DeleteTaskPushNotificationConfig": (.deletePush, .current),
        "tasks/pushNotificationConfig/set": (.createPush, .legacy),
        "tasks/pushNotificationConfig/get": (.getPush, .legacy),
        "tasks/pushNotificationConfig/list": (.listPush, .legacy),
        "tasks/pushNotificationConfig/delete": (.deletePush, .legacy),
    ]

    private let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    /// The body of a push notification. `format` is the version of A2A in which it was requested.
    @Sendable public static func notification(of run: RunView, format: String) -> JSONValue {
        let version = A2AVersion(rawValue: format) ?? .current
        return version.event(task: version.task(run, historyLength: 0))
    }

    public func register(in routes: inout Routes) {
        func add(
            _ method: HTTPRequest.Method, _ path: String, _ operation: A2AOperation, _ access: Route.Access,
            query: [String] = []
        ) {
            routes.add(
                method, "/a2a/{name}/" + path, label: "a2a", access: access, query: query + [Self.versionName],
                options: method == .post ? .body : []
            ) { request in
                try await self.respond(to: request, A2ABinding(id: nil)) {
                    (operation, .current, try Self.parameters(of: request, at: path))
                }
            }
        }
        routes.add(
            .get, "/a2a/{name}/.well-known/agent-card.json", label: "a2a_card", access: .anyone,
            query: [Self.versionName]
        ) { request in
            do { return try self.card(request) } catch let error as RPCError {
                return A2ABinding(id: nil).response(failing: error)
            }
        }
        routes.add(.post, "/a2a/{name}", label: "a2a", access: .invoke, query: [Self.versionName], options: .body) {
            try await self.call($0)
        }
        add(.post, "message:send", .send, .invoke)
        add(.post, "message:stream", .stream, .invoke)
        let filters = ["contextId", "status", "statusTimestampAfter", "includeArtifacts"]
        add(.get, "tasks", .list, .read, query: filters + ["pageSize", "pageToken", "historyLength"])
        add(.get, "tasks/{id}", .get, .read, query: ["historyLength"])
        add(.post, "tasks/{id}:cancel", .cancel, .invoke)
        add(.get, "tasks/{id}:subscribe", .subscribe, .read)
        add(.post, "tasks/{id}:subscribe", .subscribe, .read)
        let push = "tasks/{id}/pushNotificationConfigs"
        add(.post, push, .createPush, .invoke)
        add(.get, push, .listPush, .invoke, query: ["pageSize", "pageToken"])
        add(.get, push + "/{config}", .getPush, .invoke)
        add(.delete, push + "/{config}", .deletePush, .invoke)
        add(.get, "extendedAgentCard", .extendedCard, .read)
    }

    /// The method's name decides the shapes, so a client that forgets the version header is still understood.
    private func call(_ request: RoutedRequest) async throws -> Response {
        let message: RPCMessage
        do { message = try RPCMessage(request.body) } catch { return A2ABinding(id: .null).response(failing: error) }
        return try await self.respond(to: request, A2ABinding(id: message.id ?? .null)) {
            guard let name = message.method, message.id != nil else {
                throw RPCError(.invalidRequest, "an A2A request has a 'method' and an 'id'")
            }
            guard let (operation, version) = Self.methods[name] else {
                let guess = nearest(to: String(name.prefix(64)), among: Self.methods.keys.sorted())
                throw RPCError(
                    .methodNotFound,
                    "there is no method '\(name.prefix(64))'" + (guess.map { "; did you mean '\($0)'?" } ?? ""))
            }
            return (operation, version, message.params)
        }
    }

    private func respond(
        to request: RoutedRequest, _ binding: A2ABinding, read: () throws -> (A2AOperation, A2AVersion, JSONValue)
    ) async throws -> Response {
        do {
            _ = try Self.version(of: request)
            let (operation, version, params) = try read()
            try await self.engine.checkAvailable()
            let agent = self.agent(of: request, version)
            return binding.response(try await agent.perform(operation, params))
        } catch  where !RPCError.isUnexpected(error) {
            return binding.response(failing: error)
        }
    }

    private static func version(of request: RoutedRequest) throws -> A2AVersion? {
        let text = request.headers[.a2aVersion] ?? String(request.query[self.versionName] ?? "")
        return text.isEmpty ? nil : try A2AVersion(header: text)
    }

    /// The body, the query and the path of an HTTP+JSON request, as JSON-RPC would have them.
    private static func parameters(of request: RoutedRequest, at path: String) throws -> JSONValue {
        var params = request.body.isEmpty ? [:] : try RPCMessage.object(in: request.body).object ?? [:]
        for (name, value) in request.query where !value.isEmpty { params[name] = .string(String(value)) }
        if path.contains("{id}") { params[path.contains("{id}/") ? "taskId" : "id"] = .string(request["id"]) }
        if path.contains("{config}") { params["id"] = .string(request["config"]) }
        return .object(params)
    }

    private func agent(of request: RoutedRequest, _ version: A2AVersion) -> A2AAgent {
        A2AAgent(service: request.agents(self.engine), name: request["name"], version: version, origin: request.origin)
    }

    /// Without credentials a caller learns how to connect, but not whether the agent exists or what it does.
    private func card(_ request: RoutedRequest) throws -> Response {
        let agent = self.agent(of: request, try Self.version(of: request) ?? .current)
        let isAnonymous = request.caller.id == nil && request.caller.role != .admin
        let card = try isAnonymous && AgentSpec.isName(agent.name) ? agent.publicCard : agent.card()
        let tag = "\"\(digest(card.json))\""
        // The card's URLs depend on the request, so shared caches must not keep it.
        let headers: HTTPFields = [
            .cacheControl: "private, max-age=60", .eTag: tag, .vary: "\(Self.versionName), Authorization",
        ]
        return request.headers[.ifNoneMatch] == tag
            ? Response(status: .notModified, headers: headers) : .json(card, headers: headers)
    }
}

extension HTTPField.Name {
    fileprivate static let a2aVersion = Self("A2A-Version") ?? .eTag
}
