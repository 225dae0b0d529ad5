internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore

/// A session of MCP 2025-11-25 and earlier.
///
/// Nothing is stored, so any node serves any request. The session's id holds what was negotiated, a run's id follows
/// from the session and the request's id, and the id of an elicitation names its question. None of them grants access:
/// the service checks who owns a run.
struct MCPSession: Sendable {
    /// Where a call's stream stands. It is the id of each event, from which a client can resume.
    private struct Position: Codable, Sendable {
        var request: JSONValue
        var progress: MCPCall.Progress
        /// The last question that was sent.
        var question: String?

        var text: String { Base64.encode(JSON.encode(self)) }
    }

    static let versions = ["2025-11-25", "2025-06-18", "2025-03-26"]

    let id: String
    let version: String
    private let canElicit: Bool
    private let service: AgentService

    init(version: String, canElicit: Bool, service: AgentService, nonce: String = randomID()) {
        let fields = "\(version).\(canElicit ? "e" : "n").\(nonce)"
        self.id = "\(fields).\(digest(fields, service.caller.id ?? ""))"
        (self.version, self.canElicit, self.service) = (version, canElicit, service)
    }

    /// Another caller's session is not found.
    init(id: String?, service: AgentService) throws(RPCError) {
        guard let id else {
            throw RPCError(.invalidRequest, "the header Mcp-Session-Id is missing; send 'initialize' first")
        }
        let fields = id.split(separator: ".").map(String.init)
        let unknown = RPCError(.invalidRequest, "there is no such session; send 'initialize'", status: .notFound)
        guard fields.count == 4, Self.versions.contains(fields[0]) else { throw unknown }
        self.init(version: fields[0], canElicit: fields[1] == "e", service: service, nonce: fields[2])
        guard self.id == id else { throw unknown }
    }

    private func run(of request: JSONValue) -> String { digest("mcp", self.id, request.canonical) }

    /// A disconnect does not cancel the run.
    func call(_ params: JSONValue, id: JSONValue, streams: Bool) async throws -> Response {
        let call = try MCPCall(params, service: self.service, runID: self.run(of: id))
        let reused = RPCError(.invalidRequest, "this session has used the id \(id.json) for another call")
        let snapshot: RunHistory
        do {
            let run = try await call.begin()
            snapshot = try await streams ? self.service.run(run) : self.service.endOrQuestion(of: run)
        } catch let error as MeshError where error.code == .conflict { throw reused }
        guard snapshot.agent == call.start.agent else { throw reused }
        guard streams else { return .json(RPCMessage.response(to: id, Self.result(of: snapshot.view, call.tool))) }
        return self.stream(snapshot, call.tool, from: Position(request: id, progress: call.progress))
    }

    /// Continues the stream of a call. Progress that was sent meanwhile is lost.
    func resume(after event: String) async throws -> Response {
        guard event.utf8.count <= 4_096, let bytes = Base64.decode(event), let json = try? RPCMessage.object(in: bytes),
            let position = try? JSON.decode(Position.self, from: JSON.encode(json)),
            (0..<1 << 40).contains(position.progress.count)
        else { throw RPCError(.invalidRequest, "Last-Event-ID is not the id of an event") }
        let snapshot = try await self.service.run(self.run(of: position.request))
        return self.stream(snapshot, try MCPCall.tool(named: snapshot.agent, of: self.service), from: position)
    }

    /// The notification may overtake its request, so a run that is not found gets a moment to appear.
    func cancel(_ request: JSONValue) async throws {
        for pause in [0, 50, 200, 750] {
            try await Task.sleep(for: .milliseconds(pause))
            do {
                _ = try await self.service.cancel(self.run(of: request))
                return
            } catch let error as MeshError where error.code == .notFound {}
        }
    }

    /// Takes the client's response to `elicitation/create`.
    func receive(_ response: RPCMessage) async throws {
        guard let parts = response.id?.string?.split(separator: ".").map(String.init), parts.count == 3,
            response.id == self.elicitationID(run: parts[0], question: parts[1])
        else { throw RPCError(.invalidRequest, "this session has sent no request with this id") }
        let run = try await self.service.run(parts[0]).view
        guard let question = run.questions.first(where: { $0.id == parts[1] }) else { return }
        do { try await self.service.answer(question, of: run.id, withElicited: response.result) } catch let error
            as MeshError where error.code == .invalidArgument || error.code == .tooLarge
        {
            // The call's stream may be on another node, and would wait for ever.
            _ = try await self.service.cancel(run.id)
            throw RPCError(.invalidParams, "\(error.message); the call is canceled")
        }
    }

    private func elicitationID(run: String, question: String) -> JSONValue {
        "\(run).\(question).\(digest(self.id, run, question).prefix(16))"
    }

    private static func result(of run: RunView, _ tool: MCPTool) -> JSONValue {
        run.status.isFinal ? tool.result(of: run) : MCPTool.failure(MCPCall.waiting(run), run: run.id)
    }

    private func stream(_ snapshot: RunHistory, _ tool: MCPTool, from start: Position) -> Response {
        .eventStream(headers: MCPCall.streamHeaders) { stream in
            do {
                // Older clients fail on an event without data.
                if self.version >= "2025-11-25" { try await stream.write("id: \(start.text)\nretry: 500\ndata: \n\n") }
                let run = try await self.follow(snapshot, from: start, to: &stream)
                try await stream.send(data: RPCMessage.response(to: start.request, Self.result(of: run, tool)))
            } catch  where !Task.isCancelled {
                try await stream.send(data: RPCError(wrapping: error).json(id: start.request))
            }
        }
    }

    /// Returns the run when it has ended, or has a question that the client cannot ask.
    private func follow(_ snapshot: RunHistory, from start: Position, to stream: inout EventStream) async throws
        -> RunView
    {
        let run = snapshot.view
        guard !run.status.isFinal, self.canElicit || run.question == nil else { return run }
        var position = start
        func send(_ message: JSONValue) async throws {
            try await stream.write("id: \(position.text)\ndata: \(message.json)\n\n")
        }
        func ask(_ question: Question) async throws {
            position.question = question.id
            let id = self.elicitationID(run: run.id, question: question.id)
            try await send(RPCMessage.request("elicitation/create", Elicitation(question: question).params(), id: id))
        }
        let sent = run.questions.firstIndex { $0.id == start.question }.map { $0 + 1 } ?? 0
        for question in run.questions.dropFirst(sent) { try await ask(question) }
        if self.canElicit || start.progress.token != nil {
            try await self.service.follow(snapshot, id: run.id) { event in
                if let message = position.progress.notification(of: event, in: run.id) { try await send(message) }
                guard event.kind == .inputRequired, event.body.run == run.id else { return true }
                if self.canElicit { try await ask(JSON.decode(Question.self, from: JSON.encode(event.body.data))) }
                return self.canElicit
            }
        }
        return try await self.service.endOrQuestion(of: run.id).view
    }
}
