internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// A session of MCP 2025-11-25 and earlier.
///
/// A session is not stored, so any node serves any request. The session's id holds what was negotiated, a run's id follows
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

    static let versions = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]
    /// A client that answers by itself would repeat a bad answer for ever.
    private static let triesMax = 3

    let id: String
    let version: String
    private let canElicit: Bool
    private let service: AgentService

    init(version: String, canElicit: Bool, service: AgentService, nonce: String = randomID()) {
        let fields = "\(version).\(canElicit ? "e" : "n").\(nonce)"
        self.id = "\(fields).\(digest(fields, service.caller.id ?? ""))"
        self.version = version
        self.canElicit = canElicit
        self.service = service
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
            snapshot =
                try await streams ? self.service.continuations.current(of: run) : self.service.endOrQuestion(of: run)
        } catch let error as MeshError where error.code == .conflict { throw reused }
        guard snapshot.agent == call.start.agent else { throw reused }
        guard streams else {
            return .json(RPCMessage.response(to: id, try await self.result(of: snapshot.view, call.tool)))
        }
        return self.stream(snapshot, call.tool, from: Position(request: id, progress: call.progress))
    }

    /// Continues the stream of a call. Progress that was sent meanwhile may be lost.
    func resume(after event: String) async throws -> Response {
        guard event.utf8.count <= 4_096, let bytes = Base64.decode(event), let json = try? RPCMessage.object(in: bytes),
            let position = try? JSON.decode(Position.self, from: JSON.encode(json)),
            (0..<1 << 40).contains(position.progress.count)
        else { throw RPCError(.invalidRequest, "Last-Event-ID is not the id of an event") }
        let snapshot = try await self.service.continuations.current(of: self.run(of: position.request))
        return self.stream(snapshot, try MCPTool(named: snapshot.agent, of: self.service), from: position)
    }

    /// The notification may overtake its request, so a run that is not found gets a moment to appear.
    func cancel(_ request: JSONValue) async throws {
        for pause in [0, 50, 200, 750] {
            try await Task.sleep(for: .milliseconds(pause))
            do {
                _ = try await self.service.cancelIfOpen(self.run(of: request))
                return
            } catch let error as MeshError where error.code == .notFound {}
        }
    }

    /// Takes the client's response to `elicitation/create`. The call's stream may be on another node, so a note tells it
    /// of an answer that the run has not taken.
    func receive(_ response: RPCMessage) async throws {
        guard let id = response.id?.string, case let parts = id.split(separator: ".").map(String.init),
            parts.count >= 3, let tries = parts.count == 3 ? 0 : Int(parts[3]), 0..<Self.triesMax ~= tries,
            id == self.elicitationID(run: parts[0], question: parts[1], tries: tries)
        else { throw RPCError(.invalidRequest, "this session has sent no request with this id") }
        let run = try await self.service.continuations.current(of: parts[0]).view
        guard let question = run.questions.first(where: { $0.id == parts[1] }) else { return }
        var (problem, isLast): (String?, Bool) = ("the client could not show the form", true)
        if let result = response.result {
            do {
                problem = try await self.service.questions.answer(self.form(question), of: run.id, with: result)
                isLast = tries + 1 == Self.triesMax
            } catch let error as AccessError where error.code == .forbidden { problem = error.message }
        }
        guard let problem else { return }
        try await self.service.notes.leave(
            note: ["problem": .string(problem), "last": .bool(isLast)], as: id, for: .seconds(3_600))
        self.service.wakeReaders(of: run.id)
    }

    private func form(_ question: Question) -> Elicitation {
        Elicitation(question: question, hasMultiSelect: self.version >= "2025-11-25")
    }

    /// `tries` counts the earlier requests for this question.
    private func elicitationID(run: String, question: String, tries: Int) -> String {
        "\(run).\(question).\(digest(self.id, run, question).prefix(16))" + (tries == 0 ? "" : ".\(tries)")
    }

    @inline(never)
    private func result(of run: RunView, _ tool: MCPTool, problem: String? = nil) async throws -> JSONValue {
        guard !run.status.isFinal else {
            return try await tool.result(of: run, from: self.service, version: self.version)
        }
        return MCPTool.failure((problem.map { $0 + "; " } ?? "") + MCPCall.waiting(run), run: run.id)
    }

    private func stream(_ snapshot: RunHistory, _ tool: MCPTool, from start: Position) -> Response {
        .eventStream { stream in
            do {
                // Older clients fail on an event without data.
                if self.version >= "2025-11-25" { try await stream.write("id: \(start.text)\nretry: 500\ndata: \n\n") }
                let result = try await self.follow(snapshot, tool, from: start, to: &stream)
                try await stream.send(data: RPCMessage.response(to: start.request, result))
            } catch  where !Task.isCancelled {
                try await stream.send(data: RPCError(wrapping: error).json(id: start.request))
            }
        }
    }

    /// Returns the result when the run has ended, or has a question to which the client can get no valid answer.
    private func follow(
        _ snapshot: RunHistory, _ tool: MCPTool, from start: Position, to stream: inout EventStream
    ) async throws -> JSONValue {
        let service = self.service
        let run = snapshot.view
        func canAsk(_ question: Question) -> Bool {
            self.canElicit && self.service.questions.mayAnswerInChat(question, of: run)
        }
        // The run may be ahead of its stream, so a client that has had no progress gets it from the start.
        let catchesUp = start.progress.token != nil && start.progress.count == 0
        let goesOn = !run.status.isFinal && run.questions.allSatisfy(canAsk)
        guard goesOn || catchesUp else { return try await self.result(of: run, tool) }
        let earlier =
            catchesUp ? try await inOwnTask { try await service.questions.questionsAsked(by: snapshot).map(\.id) } : []
        var position = start
        var lastProblem = String?.none
        let sent = run.questions.firstIndex { $0.id == start.question }.map { $0 + 1 } ?? 0
        // The questions that were sent, and how often each was sent again.
        var open = Dictionary(run.questions.prefix(sent).map { ($0.id, 0) }) { $1 }
        func send(_ message: JSONValue) async throws {
            try await stream.write("id: \(position.text)\ndata: \(message.json)\n\n")
        }
        func ask(_ question: Question, tries: Int = 0, problem: String? = nil) async throws {
            if tries == 0 { position.question = question.id }
            open[question.id] = tries
            let id = JSONValue.string(self.elicitationID(run: run.id, question: question.id, tries: tries))
            try await send(
                RPCMessage.request("elicitation/create", self.form(question).params(problem: problem), id: id))
        }
        func askAgain() async throws -> Bool {
            guard !open.isEmpty else { return true }
            let questions = try await inOwnTask { [id = run.id] in
                try await service.lookUp(service.continuations.currentID(of: id), isWhole: false)?.view.questions ?? []
            }
            open = open.filter { entry in questions.contains { $0.id == entry.key } }
            for question in questions {
                guard let tries = open[question.id] else { continue }
                let id = self.elicitationID(run: run.id, question: question.id, tries: tries)
                guard let note = try await inOwnTask({ try await service.notes.note(id) }) else { continue }
                guard note["last"] == false else {
                    lastProblem = note["problem"]?.string
                    return false
                }
                try await ask(question, tries: tries + 1, problem: note["problem"]?.string)
            }
            return true
        }
        for question in run.questions.dropFirst(sent) where goesOn { try await ask(question) }
        if self.canElicit || start.progress.token != nil {
            try await self.service.follow(run.id, after: catchesUp ? nil : snapshot.eventCursor, idle: askAgain) {
                event in
                if let message = position.progress.notification(of: event, in: run.id) { try await send(message) }
                guard event.kind == .inputRequired, event.isOwn(of: run.id) else { return true }
                let question = try JSON.decode(Question.self, from: JSON.encode(event.body.data))
                if earlier.contains(question.id) { return goesOn || question.id != run.questions.last?.id }
                if canAsk(question) { try await ask(question) }
                return canAsk(question)
            }
        }
        return try await inOwnTask { [id = run.id, lastProblem] in
            try await self.result(of: service.endOrQuestion(of: id).view, tool, problem: lastProblem)
        }
    }
}
