internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshAgents
internal import MeshCore
package import MeshEngine
package import MeshGateway
package import MeshJournal
internal import MeshRuns

/// A2A 1.0 and 0.3 over JSON-RPC and HTTP+JSON, for each agent.
package struct A2ARoutes: RouteGroup {
    private static let versionName = "A2A-Version"
    private static let legacyPrefix = "v1/"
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
    /// Whether A2A's usage also has its names in snake case, which its conformance kit refuses.
    private let hasSnakeCase: Bool

    package init(_ engine: Engine, hasSnakeCase: Bool) { (self.engine, self.hasSnakeCase) = (engine, hasSnakeCase) }

    /// The state of a run's task as a push notification. `format` is the version of A2A in which it was requested.
    package func notification(from service: AgentService, of run: RunView, format: String) async throws
        -> JSONValue
    {
        // Any caller can set the label that names a task.
        let task = try await A2ATask(run.taskID, of: service, origin: "", hasSnakeCase: self.hasSnakeCase).flatMap {
            task in
            task.turns.contains { $0.start.id == run.id || $0.run.id == run.id } ? task : nil
        }
        let shown =
            try await task?.withFiles(from: service) ?? A2ATask(run, hasSnakeCase: self.hasSnakeCase)
        let version = A2AVersion(rawValue: format) ?? .current
        return version.event(task: version.task(shown, historyLength: 0))
    }

    package func register(in routes: inout Routes) {
        routes.dialects.append(RPCDialect(root: "a2a"))
        func add(
            _ method: HTTPRequest.Method, _ path: String, _ operation: A2AOperation, _ access: Route.Access,
            query: [String] = []
        ) {
            let body: Route.Options = operation == .send || operation == .stream ? .largeBody : .body
            routes.add(
                method, "/a2a/{name}/" + path, label: "a2a", teams: .scoped, access: access,
                query: query + [Self.versionName],
                options: method == .post ? body : []
            ) { await self.rest($0, operation, at: path) }
        }
        routes.add(
            .get, "/a2a/{name}/.well-known/agent-card.json", label: "a2a_card", access: .anyone,
            query: [Self.versionName]
        ) { request in
            do { return try self.card(request) } catch let error as RPCError {
                return A2ABinding(restFor: request.headers).response(failing: error)
            }
        }
        routes.add(
            .post, "/a2a/{name}", label: "a2a", teams: .scoped, access: .invoke, query: [Self.versionName],
            options: .largeBody
        ) { await self.call($0) }
        for prefix in ["", Self.legacyPrefix] {
            add(.post, prefix + "message:send", .send, .invoke)
            add(.post, prefix + "message:stream", .stream, .invoke)
            add(.get, prefix + "tasks/{id}", .get, .read, query: ["historyLength"])
            add(.post, prefix + "tasks/{id}:cancel", .cancel, .invoke)
            add(.get, prefix + "tasks/{id}:subscribe", .subscribe, .read)
            add(.post, prefix + "tasks/{id}:subscribe", .subscribe, .read)
            let push = prefix + "tasks/{id}/pushNotificationConfigs"
            add(.post, push, .createPush, .invoke, query: prefix.isEmpty ? [] : ["configId"])
            add(.get, push, .listPush, .invoke, query: ["pageSize", "pageToken"])
            add(.get, push + "/{config}", .getPush, .invoke)
            add(.delete, push + "/{config}", .deletePush, .invoke)
        }
        let filters = ["contextId", "status", "statusTimestampAfter", "includeArtifacts"]
        add(.get, "tasks", .list, .read, query: filters + ["pageSize", "pageToken", "historyLength"])
        add(.get, Self.legacyPrefix + "tasks", .list, .read, query: filters + ["pageSize", "historyLength"])
        add(.get, "extendedAgentCard", .extendedCard, .read)
        add(.get, Self.legacyPrefix + "card", .extendedCard, .read)
    }

    /// The method's name decides the shapes, so a client that forgets the version header is still understood.
    private func call(_ request: RoutedRequest) async -> Response {
        let message: RPCMessage
        do { message = try RPCMessage(request.body, allowsNullID: true) } catch {
            return A2ABinding.rpc(id: error.request).response(failing: Self.blamingType(for: error, of: request))
        }
        let binding = A2ABinding.rpc(id: message.id ?? .null)
        do {
            _ = try Self.version(of: request)
            guard let name = message.method else { throw RPCError(.invalidRequest, "an A2A request has a 'method'") }
            guard let (operation, version) = Self.methods[name] else {
                let guess = nearest(to: String(name.prefix(64)), among: Self.methods.keys.sorted())
                throw RPCError(
                    .methodNotFound,
                    "there is no method '\(name.prefix(64))'" + (guess.map { "; did you mean '\($0)'?" } ?? ""))
            }
            return binding.response(try await self.perform(operation, message.params.withJSONNames, version, request))
        } catch {
            let isLegacyStream = message.method == "message/stream" || message.method == "tasks/resubscribe"
            let accepted = request.headers[.accept] ?? ""
            let wantsEvents = accepted.contains(EventStream.contentType) && !accepted.contains("application/json")
            return binding.response(failing: error, asEvent: isLegacyStream && wantsEvents)
        }
    }

    /// The path decides the shapes.
    private func rest(_ request: RoutedRequest, _ operation: A2AOperation, at path: String) async -> Response {
        let isPython = request.headers[.userAgent]?.hasPrefix("python-httpx") == true
        let legacy =
            path.hasPrefix(Self.legacyPrefix) ? A2ALegacyREST(operation: operation, encodesBytesTwice: isPython) : nil
        let binding = legacy.map(A2ABinding.legacyREST) ?? A2ABinding(restFor: request.headers)
        do {
            _ = try Self.version(of: request)
            let params = try Self.parameters(of: request, at: path)
            return binding.response(
                try await self.perform(
                    operation, legacy?.params(params) ?? params, legacy == nil ? .current : .legacy, request))
        } catch {
            return binding.response(failing: Self.blamingType(for: error, of: request))
        }
    }

    /// JSON is read whatever its type. A body that is no JSON and does not claim to be has an error of its own.
    private static func blamingType(for error: any Error, of request: RoutedRequest) -> any Error {
        guard (error as? RPCError)?.code == .parse, let type = request.headers[.contentType],
            !type.lowercased().contains("json")
        else { return error }
        return RPCError(
            .contentTypeNotSupported, "the body is \(type.prefix(64)) and not valid JSON; send application/json")
    }

    private func perform(
        _ operation: A2AOperation, _ params: JSONValue, _ version: A2AVersion, _ request: RoutedRequest
    ) async throws -> A2AReply {
        try await self.engine.checkAvailable()
        var fields = params.object ?? [:]
        if operation == .send || operation == .stream, var message = params["message"]?.object {
            // Older clients name the context beside the message.
            let names = try [JSONValue.object(message), params].compactMap { try $0.optionalString("contextId") }
            let context = try request.session(in: params, besides: RoutedRequest.session(among: names))
            message["contextId"] = context.map(JSONValue.string)
            fields["message"] = .object(message)
        }
        return try await self.agent(of: request, version).perform(operation, .object(fields))
    }

    private static func version(of request: RoutedRequest) throws -> A2AVersion? {
        let text = request.headers[.a2aVersion] ?? String(request.query[self.versionName] ?? "")
        return text.isEmpty ? nil : try A2AVersion(header: text)
    }

    /// The body, the query and the path of an HTTP+JSON request, as JSON-RPC would have them.
    private static func parameters(of request: RoutedRequest, at path: String) throws -> JSONValue {
        var params = request.body.isEmpty ? [:] : try RPCMessage.object(in: request.body).withJSONNames.object ?? [:]
        for (name, value) in request.query where !value.isEmpty { params[name] = .string(String(value)) }
        if path.contains("{id}") { params[path.contains("{id}/") ? "taskId" : "id"] = .string(request["id"]) }
        if path.contains("{config}") { params["id"] = .string(request["config"]) }
        return .object(params)
    }

    private func agent(of request: RoutedRequest, _ version: A2AVersion) -> A2AAgent {
        A2AAgent(
            service: request.agents(self.engine), name: request["name"], version: version, origin: request.origin,
            hasSnakeCase: self.hasSnakeCase)
    }

    /// Without credentials a caller learns how to connect, but not whether the agent exists or what it does.
    private func card(_ request: RoutedRequest) throws -> Response {
        let agent = self.agent(of: request, .current)
        let version = try Self.version(of: request)
        let isAnonymous = request.caller.id == nil && request.caller.role != .admin
        let card =
            try isAnonymous && AgentSpec.isName(agent.name) ? agent.publicCard(for: version) : agent.card(for: version)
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
