package import HTTPTypes
package import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// Agents: their contracts, and starting a run.
public struct AgentRoutes: RouteGroup {
    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        routes.add(
            .get, "/v1/agents", label: "agents", teams: .scoped, access: .read, query: ["namespace", "label"],
            on: self.engine
        ) {
            try self.list($0)
        }
        routes.add(
            .get, "/v1/agents/{name}", label: "agents", teams: .scoped, access: .read, query: ["session"],
            on: self.engine
        ) {
            let service = $0.agents(self.engine)
            var response = try await Self.describe($0["name"], session: $0.value("session"), for: service)
            Self.suggestKeys(for: $0["name"], of: service, in: &response)
            return response
        }
        routes.add(
            .post, "/v1/agents/{name}/run", label: "run", teams: .scoped, access: .invoke, query: ["owner"],
            options: .largeBody,
            on: self.engine
        ) {
            var service = $0.agents(self.engine)
            var call = try RunCall($0, for: service)
            if let scope = service.caller.browser?.chat { try call.confine(to: scope) }
            if let owner = $0.value("owner") {
                service = try await Self.continuing(&call.start, of: owner, as: service)
            }
            var response = try await Self.run(call, service)
            if call.start.idempotencyKey != nil { Self.suggestKeys(for: $0["name"], of: service, in: &response) }
            return response
        }
    }

    private static func describe(_ agent: String, session: String?, for service: AgentService) async throws -> Response
    {
        let contract = try service.agent(agent)
        guard let session, let found = try await ChannelSession.find(session, of: agent, for: service),
            var fields = try JSON.decode(JSONValue.self, from: JSON.encode(contract)).object
        else { return .json(contract) }
        fields["channel_session"] = try JSON.decode(JSONValue.self, from: JSON.encode(found))
        return .json(JSONValue.object(fields))
    }

    /// The service with which an admin adds a run to another owner's session. The admin's budget still applies.
    private static func continuing(_ start: inout RunStart, of owner: String, as service: AgentService) async throws
        -> AgentService
    {
        guard owner != service.caller.id ?? "" else { return service }
        guard service.caller.role == .admin, service.caller.browser == nil else {
            throw AccessError(
                .forbidden, "only an admin may continue another owner's session", hint: "leave out 'owner'")
        }
        guard let session = start.session else {
            throw MeshError(.invalidArgument, "'owner' applies to a session", hint: "name one, or leave it out")
        }
        var owners = try service.viewing(owner).withoutOwnBudget
        owners.caller.namespace = service.caller.namespace ?? service.namespaces.namespace(ofOwner: owner)
        guard try await owners.hasSession(session, of: start.agent) else {
            throw MeshError(
                .notFound, "the agent '\(start.agent)' has no session '\(session)' of the owner '\(owner.prefix(200))'",
                hint: "'meshnode sessions list' shows the sessions and their owners")
        }
        start.payer = Payer(service.caller)
        start.starter = service.caller.credential
        return owners
    }

    private static func suggestKeys(for agent: String, of service: AgentService, in response: inout Response) {
        response.headers[.keyPrefix] = service.keyPrefix(for: agent)
        response.headers[.sessionKeyPrefix] = service.sessionKeyPrefix(for: agent)
    }

    private func list(_ request: RoutedRequest) throws -> Response {
        var agents = request.agents(self.engine).agents()
        if let namespace = request.query["namespace"] { agents.removeAll { $0.namespace != String(namespace) } }
        for label in request.query["label"]?.split(separator: ",") ?? [] {
            let parts = label.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 2 else {
                throw MeshError(.invalidArgument, "label has the form KEY=VALUE[,KEY=VALUE]")
            }
            agents.removeAll { $0.labels[parts[0]] != parts[1] }
        }
        return .json(["agents": agents])
    }

    static func run(_ call: RunCall, _ service: AgentService) async throws -> Response {
        guard !call.isEphemeral else { return try await self.runEphemeral(call, service) }
        var call = call
        if let (url, secret) = call.webhook {
            call.start.webhooks = [try await service.push.webhook(to: url, secret: secret)]
        }
        guard call.answer != .whole else { return call.response(for: try await service.call(call.start)) }
        // A task keeps the memory of its deepest call, and a stream may stay open for long.
        let start = call.start
        async let started = service.start(start)
        let id = try await started
        let headers: HTTPFields = [.location: "/v1/runs/\(id)"]
        guard call.answer == .events else {
            return .json(
                try await service.run(id).view.noting(pauseOf: service.engine), status: .accepted, headers: headers)
        }
        let events = try await service.events(of: id, after: call.lastEventID)
        return .eventStream(headers: headers) { try await $0.send(events) }
    }

    /// The run lives as long as the request, so a caller that hangs up ends it.
    private static func runEphemeral(_ call: RunCall, _ service: AgentService) async throws -> Response {
        guard call.answer == .events else { return call.response(for: try await service.callEphemeral(call.start)) }
        try await service.ephemeral { try $0.check(call.start) }
        try await service.budgets.checkBudget(for: call.start)
        return .eventStream { stream in
            try await service.ephemeral { try await stream.send($0.events(of: $0.start(call.start))) }
        }
    }
}

extension Routes {
    /// Adds a route that answers 503 until this node has joined its mesh.
    package mutating func add(
        _ method: HTTPRequest.Method, _ path: String, label: String, teams: Route.Teams = .closed,
        access: Route.Access = .admin,
        query: [String] = [], options: Route.Options = [],
        on engine: Engine, handler: @escaping @Sendable (RoutedRequest) async throws -> Response
    ) {
        self.add(method, path, label: label, teams: teams, access: access, query: query, options: options) { request in
            try await engine.checkAvailable()
            do {
                do { return try await handler(request) } catch let error as MeshError
                    where error.code == .notFound && path.hasPrefix("/v1/runs/{id}")
                {
                    guard try await engine.awaitStart(of: request["id"]) else { throw error }
                    return try await handler(request)
                }
            } catch let refusal as InputRequired {
                return .inputRequired(refusal.run)
            } catch let error as AgentError {
                throw HTTPFailure(.internalServerError, error.code, error.message, hint: error.hint)
            }
        }
    }
}

extension Response {
    /// The usual error body, with the run that waits for an answer and its question.
    static func inputRequired(_ run: RunView) -> Response {
        struct Body: Encodable {
            var error: [String: String]
            var run: RunView
            var question: Question?
        }
        let error = [
            "code": MeshError.Code.conflict.rawValue, "accepted": "no",
            "message": "run \(run.id) of this session needs input: \(run.question?.prompt.prefix(400) ?? "")",
            "hint":
                "answer with 'meshnode runs resume \(run.id) ANSWER' or POST /v1/runs/\(run.id)/resume, or cancel it",
        ]
        return .json(Body(error: error, run: run, question: run.question), status: .conflict)
    }
}

extension EventStream {
    mutating func send(_ events: RunEvents) async throws {
        try await events.read { batch in
            guard !batch.isEmpty else { return }
            let lines = batch.map {
                "id: \($0.cursor)\nevent: \($0.kind.rawValue)\ndata: \(String(decoding: JSON.encode($0.body), as: UTF8.self))\n\n"
            }
            try await self.write(lines.joined())
        }
    }
}
