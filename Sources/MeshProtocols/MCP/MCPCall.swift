internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// What `tools/call` does in both versions of MCP: it checks the call, and follows its run.
struct MCPCall: Sendable {
    /// The `notifications/progress` of one request.
    struct Progress: Codable, Sendable {
        /// Nil if the client wants none.
        var token: JSONValue?
        var count = 0

        /// Steps and progress of all runs in the tree count, and the text of the called run.
        mutating func notification(of event: RunEvent, in run: String) -> JSONValue? {
            guard let token = self.token else { return nil }
            let data = event.body.data
            let isOwn = event.isOwn(of: run)
            let message: String
            switch event.kind {
            case .step where data.member("ended") == nil && data["kind"] != "body":
                message =
                    "\(event.body.agent): "
                    + [data["kind"], data["name"]].compactMap { $0?.string }
                    .joined(separator: " ")
            case .progress: message = data["message"]?.string ?? data.text
            case .chunk where isOwn: message = data.text
            case .reset where isOwn: message = ""
            default: return nil
            }
            self.count += 1
            let meta = JSONValue(present: [
                "meshnode/event": .string(event.kind.rawValue), "meshnode/step": event.body.step.map(JSONValue.string),
            ])
            return RPCMessage.request(
                "notifications/progress",
                ["progressToken": token, "progress": .integer(self.count), "message": .string(message), "_meta": meta])
        }
    }

    /// A problem that the calling model may be able to fix. It becomes a result with `isError`.
    struct Refusal: Error {
        var result: JSONValue
    }

    let service: AgentService
    let tool: MCPTool
    let progress: Progress
    private(set) var start: RunStart

    init(_ params: JSONValue, service: AgentService, runID: String? = nil) throws {
        let meta = try params.optionalObject("_meta") ?? [:]
        var service = service
        if let trace = meta["traceparent"]?.string.map({ RoutedRequest.trace(in: $0) }), !trace.isEmpty {
            service.trace = trace
        }
        self.service = service
        self.tool = try MCPTool(named: params.requiredString("name"), of: service)
        self.progress = Progress(token: meta.member("progressToken"))
        guard self.progress.token.map(RPCMessage.isID) ?? true else {
            throw RPCError(.invalidParams, "'progressToken' must be an integer, or a string of at most 256 bytes")
        }
        let arguments = params.member("arguments") ?? [:]
        guard arguments.object != nil else { throw RPCError(.invalidParams, "'arguments' must be an object") }
        guard let input = self.tool.input(from: arguments) else {
            throw Refusal(result: MCPTool.failure("the argument 'input' is missing"))
        }
        self.start = RunStart(
            agent: self.tool.agent.name, input: input, session: try meta.optionalString("meshnode/session"))
        self.start.id = runID
        self.start.user = service.user(try meta.optionalString("meshnode/user"))
    }

    /// Not interrupted by a disconnect, which would leave a run whose id is unknown.
    func begin() async throws -> String {
        do {
            return try await Task { try await self.service.start(self.start) }.value
        } catch let error as MeshError where error.code == .invalidArgument || error.code == .tooLarge {
            throw Refusal(result: MCPTool.failure(error.message))
        } catch let refusal as InputRequired {
            throw Refusal(result: MCPTool.failure(Self.waiting(refusal.run), run: refusal.run.id))
        }
    }

    /// Tells a client that cannot ask a person how the run can go on.
    static func waiting(_ run: RunView) -> String {
        let approvers = run.question?.approvers.map { " from \($0.joined(separator: ", "))" }
        let who = approvers ?? (run.question?.excludesOwner == true ? " from another caller" : "")
        return "run \(run.id) needs input\(who): \(run.question?.prompt ?? ""); "
            + "answer with 'meshnode runs resume \(run.id) ANSWER', or cancel it"
    }
}

extension Questions {
    /// Gives a client's result to a run, and returns what is wrong with it, if anything. The question is then still open.
    /// If the person refuses to answer, the run cannot go on, and is canceled.
    func answer(_ form: Elicitation, of run: String, with result: JSONValue) async throws -> String? {
        switch form.reply(in: result) {
        case .malformed(let problem): return problem
        case .refusal: _ = try await self.service.cancelIfOpen(run)
        case .answer(let input):
            do {
                _ = try await self.resume(
                    run, with: Answer(input, by: self.caller.name), to: form.question.id, inChat: true)
            } catch let error as MeshError where [.invalidArgument, .tooLarge, .conflict].contains(error.code) {
                // After a conflict, someone else has answered first.
                return error.code == .conflict ? nil : error.message
            }
        }
        return nil
    }
}
