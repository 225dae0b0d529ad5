internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
package import MeshEngine
package import MeshGateway
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// AG-UI, with which a web application embeds an agent. A thread is a session.
///
/// A run does not end with its connection. The same request again finds it by its `runId`, and gets all its events.
package struct AGUIRoutes: RouteGroup {
    private let engine: Engine

    package init(_ engine: Engine) { self.engine = engine }

    package func register(in routes: inout Routes) {
        routes.add(
            .post, "/agui/{name}", label: "agui", teams: .scoped, access: .invoke,
            options: [.largeBody, .uninterrupted],
            on: self.engine
        ) { try await self.respond(to: $0) }
    }

    private func respond(to request: RoutedRequest) async throws -> Response {
        let service = request.agents(self.engine)
        var call = try ChatCall(request, agent: service.agent(request["name"]), service: service)
        var parameters = try Parameters(request.body)
        guard let thread = try parameters.text("threadId"), let name = try parameters.text("runId"), !thread.isEmpty,
            !name.isEmpty, let list = try parameters.take("messages", as: "a list", \.array)
        else { throw MeshError(.invalidArgument, "the body needs the strings 'threadId' and 'runId', and 'messages'") }
        let id = scoped(digest("agui", call.agent.name, thread, name), to: service.caller.id)
        // A client that has lost its connection may send back what it had received of this run.
        let messages = list.filter { $0["id"]?.string?.hasPrefix(id) != true }
        _ = try parameters.take("protocolVersion")
        try call.readSession(of: request, besides: thread, &parameters)
        try call.readTools(&parameters)
        let instructions = try Self.readContext(&parameters, into: &call)

        let (part, isRepeat): (RunPart, Bool)
        if let answers = try parameters.take("resume", as: "a list", \.array), !answers.isEmpty {
            (part, isRepeat) = try await Self.resume(answers, call)
        } else {
            let conversation = try Self.conversation(in: messages)
            if conversation.count(where: { $0.role == .user }) > 1 { call.client.hasHistory = true }
            try await call.read(instructions + conversation)
            call.start.id = id
            isRepeat = try await service.questions.run(id, continuedBy: call.start) != nil
            part = RunPart(run: try await Self.start(call, isRepeat: isRepeat))
        }
        var headers = parameters.headers
        headers[.run] = part.run
        let first = AGUIEvents(
            part, of: call, names: ["threadId": .string(thread), "runId": .string(name)], stem: id, messages: messages)
        return .eventStream(headers: headers) { stream in
            var events = first
            try await events.write(to: &stream, isRepeat: isRepeat)
        }
    }

    /// Returns the instructions that `context` gives. The state and the forwarded values are for templates and functions.
    private static func readContext(_ parameters: inout Parameters, into call: inout ChatCall) throws -> [ChatMessage] {
        for (name, variable) in [("state", "state"), ("forwardedProps", "forwarded_props")] {
            if let value = try parameters.take(name), value != [:] { call.start.variables[variable] = value }
        }
        call.start.user = call.service.user(call.start.variables["forwarded_props"]?["user"]?.string)
        return try (parameters.take("context", as: "a list", \.array) ?? []).map { entry in
            guard let description = entry["description"]?.string, let value = entry["value"] else {
                throw MeshError(.invalidArgument, "each entry of 'context' needs 'description' and 'value'")
            }
            return ChatMessage(.system, "\(description): \(value.text)")
        }
    }

    /// Without the calls of the agent's own tools, which a client only shows.
    private static func conversation(in list: [JSONValue]) throws -> [ChatMessage] {
        try list.enumerated().compactMap { index, json in
            guard json["role"] != "activity", json["role"] != "reasoning" else { return nil }
            var message = try ChatMessage(json, at: "messages[\(index)]", isLast: index == list.count - 1)
            if let error = json["error"]?.string {
                message.content += (message.content.isEmpty ? "" : "\n") + "Error: \(error)"
            }
            let calls = (message.toolCalls ?? []).filter { !$0.id.hasPrefix(AGUIEvents.ownCallPrefix) }
            message.toolCalls = calls.isEmpty ? nil : calls
            return message.toolCallID?.hasPrefix(AGUIEvents.ownCallPrefix) == true ? nil : message
        }
    }

    private static func start(_ call: ChatCall, isRepeat: Bool) async throws -> String {
        do { return try await call.service.start(call.start) } catch let busy as InputRequired {
            let name = QuestionName(run: busy.run.id, question: busy.run.question?.id ?? "")
            throw HTTPFailure(
                .conflict, "input_required", "the thread waits for the interrupt \(name.text)",
                hint: "answer or cancel it with an entry in 'resume'")
        } catch let error as MeshError where isRepeat && error.code == .conflict {
            throw MeshError(.conflict, "this 'runId' belongs to a run with other messages", hint: "send a new runId")
        }
    }

    /// Checks all entries before it applies one.
    private static func resume(_ entries: [JSONValue], _ call: ChatCall) async throws -> (RunPart, isRepeat: Bool) {
        let service = call.service
        let names = entries.map { $0["interruptId"]?.string.flatMap { QuestionName($0) } }
        let unknown = MeshError(
            .invalidArgument, "'resume' names an interrupt that this thread does not have",
            hint: "send the id from RUN_FINISHED as 'interruptId'")
        guard let id = names[0]?.run, let run = try await service.questions.run(id, continuedBy: call.start),
            run.view.session == call.start.session
        else { throw unknown }
        let questions = try await service.questions.questionsAsked(by: run)
        let answers = try zip(entries, names).map { entry, name in
            guard name?.run == id, let index = questions.firstIndex(where: { $0.id == name?.question }) else {
                throw unknown
            }
            return (index: index, input: try self.answer(in: entry, to: questions[index]))
        }
        var isRepeat = true
        for (index, input) in answers {
            guard let input else {
                _ = try await service.cancelIfOpen(id)
                break
            }
            if try await service.questions.settle(questions[index], of: run, with: input) { isRepeat = false }
        }
        return (RunPart(run: id, after: questions[answers.map(\.index).min() ?? 0].id), isRepeat)
    }

    /// Nil if the run must be canceled. A canceled approval is a no.
    private static func answer(in entry: JSONValue, to question: Question) throws -> JSONValue? {
        let payload = entry["payload"] ?? .null
        let isApproval = question.schema["type"] == "boolean"
        switch entry["status"]?.string {
        case "cancelled"?: return isApproval ? false : nil
        case "resolved"? where isApproval && payload["approved"] == false: return false
        case "resolved"?: return isApproval && payload.object?.count == 1 ? payload["approved"] ?? payload : payload
        default: throw MeshError(.invalidArgument, "the 'status' of an entry in 'resume' is resolved or cancelled")
        }
    }
}

extension HTTPField.Name {
    fileprivate static let run = Self("Meshnode-Run") ?? .eTag
}
