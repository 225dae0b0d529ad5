internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// `tools/call` in MCP 2026-07-28. A question ends the request, and the client repeats it with the answer.
struct MCPStatelessCall: Sendable {
    static let version = "2026-07-28"

    private let call: MCPCall
    private let id: JSONValue
    private let params: JSONValue
    private let canElicit: Bool
    /// Adds the fields that every result has.
    private let complete: @Sendable (JSONValue) -> JSONValue

    private var service: AgentService { self.call.service }

    init(
        _ params: JSONValue, id: JSONValue, canElicit: Bool, service: AgentService,
        completing: @escaping @Sendable (JSONValue) -> JSONValue
    ) throws {
        self.call = try MCPCall(params, service: service)
        _ = try params.optionalObject("inputResponses")
        self.id = id
        self.params = params
        self.canElicit = canElicit
        self.complete = completing
    }

    func response(streams: Bool) async throws -> Response {
        let waiting = try await self.waitingRun()
        guard streams, self.call.progress.token != nil else {
            let result = try await self.result(continuing: waiting?.view) { _ in }
            return .json(self.message(result))
        }
        // The run starts inside the stream, which is never written for a caller that has already gone.
        return .eventStream { stream in
            do {
                let result = try await self.result(continuing: waiting?.view) {
                    try await self.sendProgress(of: $0, after: waiting, to: &stream)
                }
                try await stream.send(data: self.message(result))
            } catch let refusal as MCPCall.Refusal {
                try await stream.send(data: self.message(refusal.result))
            } catch {
                try await stream.send(data: RPCError(wrapping: error).json(id: self.id))
            }
        }
    }

    private func message(_ result: JSONValue) -> JSONValue {
        RPCMessage.response(to: self.id, self.complete(result))
    }

    /// The state only refers to a run. The service checks who owns that, and the digest ties it to this call.
    ///
    /// - Parameter round: makes the state differ for each question.
    private func state(of run: String, round: String) -> String {
        let caller = self.service.caller.id ?? ""
        let start = self.call.start
        return "\(run).\(digest(run + round, caller, start.agent, start.input.canonical))\(round)"
    }

    private func waitingRun() async throws -> RunHistory? {
        guard let state = try self.params.optionalString("requestState") else { return nil }
        let id = String(state.prefix { $0 != "." })
        let round = String(state.dropFirst(id.count + 1).drop { $0 != "." })
        do {
            if state == self.state(of: id, round: round) {
                let run = try await self.service.continuations.current(of: id)
                if run.agent == self.call.start.agent { return run }
            }
        } catch let error as MeshError where error.code == .notFound {}
        throw RPCError(.invalidParams, "'requestState' belongs to another call or caller, or its run has expired")
    }

    /// From the run's start, or from where it was `waiting`, until it has ended or needs input.
    private func sendProgress(of id: String, after waiting: RunHistory?, to stream: inout EventStream) async throws {
        var progress = self.call.progress
        if let asked = waiting?.questions.map(\.id) {
            let open = try await self.service.continuations.current(of: id).questions
            guard !open.contains(where: { asked.contains($0.id) }) else { return }
        }
        try await self.service.follow(id, after: waiting?.eventCursor) { event in
            if let message = progress.notification(of: event, in: id) { try await stream.send(data: message) }
            return event.kind != .inputRequired
        }
    }

    /// `meanwhile` gets the run's id once the run is under way.
    private func result(continuing waiting: RunView?, meanwhile: (String) async throws -> Void) async throws
        -> JSONValue
    {
        let id: String
        if let waiting { id = waiting.id } else { id = try await self.call.begin() }
        var problems: [String: String] = [:]
        let run: RunView
        do {
            for question in waiting?.questions ?? [] {
                guard let response = self.params["inputResponses"]?[question.id] else { continue }
                problems[question.id] = try await self.service.questions.answer(
                    Elicitation(question: question), of: id, with: response)
            }
            try await meanwhile(id)
            run = try await self.service.endOrQuestion(of: id).view
        } catch let error as AccessError where error.code == .forbidden {
            throw MCPCall.Refusal(result: MCPTool.failure("\(error.message); run \(id) still needs input", run: id))
        } catch let error as MeshError where waiting != nil && !Task.isCancelled {
            // The client can repeat the call with the same state.
            throw error
        } catch {
            // A disconnect is this version's way to cancel. This task may be cancelled already.
            Task { _ = try? await self.service.cancelIfOpen(id) }
            throw error
        }
        guard !run.status.isFinal else {
            return try await self.call.tool.result(of: run, from: self.service, version: Self.version)
        }
        let questions = run.questions.filter { self.service.questions.mayAnswerInChat($0, of: run) }
        guard !questions.isEmpty else { return MCPTool.failure(MCPCall.waiting(run), run: id) }
        guard self.canElicit else {
            throw RPCError(
                .missingClientCapability, MCPCall.waiting(run),
                data: ["requiredCapabilities": ["elicitation": ["form": [:]]], "run": .string(id)])
        }
        var requests: [String: JSONValue] = [:]
        for question in questions {
            let params = Elicitation(question: question).params(problem: problems[question.id])
            requests[question.id] = ["method": "elicitation/create", "params": params]
        }
        return [
            "resultType": "input_required", "inputRequests": .object(requests),
            "requestState": .string(
                self.state(of: id, round: ".\(digest(questions.map(\.id).joined()).prefix(8))")),
        ]
    }
}
