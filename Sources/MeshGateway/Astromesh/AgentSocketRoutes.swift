internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// Astromesh's WebSocket: each `{"query": …}` starts a run, whose text, tool calls and answer come back as messages.
public struct AgentSocketRoutes: RouteGroup {
    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        routes.add(
            .get, "/v1/ws/agent/{name}", label: "agent_socket", teams: .scoped, access: .invoke,
            query: ["session_id", "user"],
            on: self.engine
        ) {
            request in
            let named = try RoutedRequest.session(among: request.repeated["session_id"] ?? [])
            let session = try request.session(in: .null, besides: named)
            return try await .webSocket(for: request) {
                await AgentSocket(
                    socket: $0, service: request.agents(self.engine), agent: request["name"], session: session,
                    request: request
                ).serve()
            }
        }
    }
}

private struct AgentSocket: Sendable {
    /// The size limit for the queries that wait for an earlier one.
    private static let queuedBytesMax = 1 << 20

    let socket: WebSocket
    let service: AgentService
    let agent: String
    /// For the messages that name none.
    let session: String?
    let request: RoutedRequest

    /// Keeps reading during a run, since that is how a disconnect shows.
    func serve() async {
        let queries = MessageQueue(bytesMax: Self.queuedBytesMax)
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                while let query = try? await queries.receive(countMax: 1).first, !Task.isCancelled {
                    do { try await self.answer(query) } catch { try? await self.send(error: error) }
                }
            }
            while let messages = try? await self.socket.receive(), !messages.isEmpty {
                for message in messages where (try? queries.offer(message)) != true {
                    try? await self.send(
                        error: MeshError(.overloaded, "too many queries are waiting; this one is dropped"))
                }
            }
            group.cancelAll()
        }
    }

    private func answer(_ bytes: [UInt8]) async throws {
        guard bytes.count <= Self.queuedBytesMax, let message = try? JSON.decode(JSONValue.self, from: bytes),
            let query = message["query"]
        else { throw MeshError(.invalidArgument, #"invalid JSON: send {"query": "Hello"}, with at most 1 MiB"#) }
        try await self.request.policy.count(self.request.credential)
        let start = try self.start(query, message)
        // These tasks are not canceled by a disconnect, which must not leave a run behind.
        let id = try await Task { try await self.service.start(start) }.value
        do { try await self.follow(id) } catch {
            _ = await Task { try await self.service.cancelIfOpen(id).view }.result
            throw error
        }
    }

    private func start(_ query: JSONValue, _ message: JSONValue) throws -> RunStart {
        let named = self.service.user(message["user"].flatMap { $0 == .null ? nil : $0.text })
        let user = self.service.user(self.request.value("user")) ?? named
        guard named ?? user == user else {
            throw MeshError(
                .invalidArgument, "the message names another user than the connection",
                hint: "open a connection for that user")
        }
        let session = try RoutedRequest.session(among: RoutedRequest.sessionNames(in: message))
        var start = RunStart(
            agent: self.agent, input: query, variables: message["context"]?.object?.dictionary ?? [:],
            session: session ?? self.session ?? RunStart.defaultSession(of: user))
        start.user = user
        return start
    }

    private func follow(_ id: String) async throws {
        try await self.send("status", ["status": "processing", "agent": .string(self.agent), "run": .string(id)])
        var announced: Set<String> = []
        try await self.service.continuations.events(of: id).read { events in
            for event in events {
                if event.kind == .inputRequired { try await self.send("input_required", ["question": event.body.data]) }
                guard event.isOwn(of: id), let key = event.body.step else { continue }
                if event.kind == .chunk {
                    try await self.send("token", ["content": .string(event.body.data.text), "step": .string(key)])
                }
                if event.kind == .reset { try await self.send("reset", ["step": .string(key)]) }
                guard event.kind == .step, ["tool", "agent", "actor"].contains(event.body.data["kind"]) else {
                    continue
                }
                let step = event.body.data
                if announced.insert(event.body.run + key).inserted {
                    let arguments = try await self.arguments(of: step, key: key, in: event.body.run)
                    try await self.send(
                        "tool_call", ["id": .string(key), "name": step["name"] ?? .null, "arguments": arguments])
                }
                guard step["ended"]?.string != nil else { continue }
                try await self.send("tool_result", ["id": .string(key), "ok": .bool(step["error"]?.object == nil)])
            }
        }
        let history = try await self.service.end(of: id)
        let run = history.view
        guard run.status == .completed else { throw run.failure ?? AgentError(.canceled, "the run was canceled") }
        try await self.send(
            "done",
            [
                "answer": .string(run.output?.text ?? ""), "session_id": .string(run.session ?? ""),
                "usage": usage(of: history),
            ])
    }

    /// A tool's key is that of the model step that asked for it, and the call's index.
    private func arguments(of step: JSONValue, key: String, in id: String) async throws -> JSONValue {
        if let arguments = step["arguments"] { return arguments }
        guard let slash = key.lastIndex(of: "/"), let index = Int(key[slash...].dropFirst()), index >= 0 else {
            return [:]
        }
        let calls = try await self.service.run(id).outcome(of: String(key[..<slash])).result?["calls"]?.array
        let text = calls?.dropFirst(index).first?["arguments"]?.string ?? ""
        return (try? JSON.decode(from: text.utf8)) ?? [:]
    }

    private func send(error: any Error) async throws {
        let (code, message) =
            switch error {
            case let error as AgentError: (error.code, error.description)
            case is InputRequired: ("conflict", "a run of this session needs input")
            default: (HTTPFailure(unexpected: error).code, HTTPFailure(unexpected: error).message)
            }
        try await self.send("error", ["error": .string(code), "message": .string(message)])
    }

    private func send(_ type: String, _ fields: [String: JSONValue]) async throws {
        try await self.socket.send(JSON.encode(fields.merging(["type": .string(type)]) { $1 }))
    }
}
