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

/// A checked `POST /v1/responses`.
struct ResponseRequest: Sendable {
    private static let referencesMax = 1_000

    private var call: ChatCall
    private var settings = AgentResponse.Settings(echo: [:], streams: false, isShaped: false)
    private var isStreamed = false
    private var reasoningForm: ResponseReasoning.Form?
    private var headers: HTTPFields = [:]

    /// - Parameter agent: nil if `model` is a served model.
    init(_ request: RoutedRequest, model: String, agent: AgentContract?, service: AgentService) async throws {
        var parameters = try Parameters(request.body)
        // An alias may have a slash, which the name of a run's agent may not.
        let contract = agent ?? AgentContract(name: service.engine.mesh.model(withAlias: model))
        self.call = try ChatCall(request, agent: contract, service: service)
        self.isStreamed = try parameters.flag("stream") ?? false
        try self.call.readUser(&parameters)
        let conversation = try parameters.take("conversation", as: "an id") { ($0["id"] ?? $0).string }
        try self.call.readSession(of: request, besides: conversation, &parameters)
        let format = try Self.setting("format", of: "text", &parameters)
        try self.call.read(format: format, named: "text.format", &parameters)
        if agent == nil {
            try self.serve(model, &parameters)
            self.call.start.priority = try ServedCall.priority(of: request)
        } else {
            try self.call.readTokenLimit(named: ["max_output_tokens"], &parameters)
            self.settings.echo["max_output_tokens"] = self.call.client.tokensMax.map(JSONValue.integer)
        }
        try self.readEcho(&parameters)
        try self.readTruncation(&parameters)
        self.readReasoning(&parameters)

        let instructions = self.settings.echo["instructions"]?.string ?? ""
        let items = try await self.input(parameters.take("input") ?? .null, &parameters)
        var input = items.messages
        var stored = [ChatMessage]()
        var output = [ChatMessage]()
        var previous = self.settings.echo["previous_response_id"]?.string
        if previous == nil { previous = try await self.responseOfSession(answeredBy: input) }
        if let previous { (stored, output) = try await self.previous(previous) }
        try self.readTools(adding: items.toolLists, &parameters)
        if self.call.start.session != nil { input = Self.forSession(input, &parameters) }
        // A session already has the previous response's exchange, and would get it twice.
        self.call.mayEndWithAnswer = self.call.start.session == nil || input.contains { $0.role == .user }
        try await self.call.read(output + input, after: [ChatMessage(.system, instructions)] + stored)
        self.settings.streams = self.isStreamed && self.call.hasTextOutput
        self.settings.isShaped = self.call.shapesModelRequest
        self.call.start.variables[AgentResponse.Settings.variable] = JSONValue(encoding: self.settings)
        self.headers = parameters.headers
    }

    /// A member of one of the request's objects, unless an item of the type `configuration_update` replaces it.
    private static func setting(_ member: String, of name: String, _ parameters: inout Parameters) throws(MeshError)
        -> JSONValue?
    {
        let own = try parameters.take(member, of: name)
        let updates = try parameters.take("input")?.array?.filter { $0["type"] == "configuration_update" } ?? []
        return updates.compactMap { $0[name]?.member(member) }.last ?? own
    }

    /// Call it once the previous response has passed on the tools that its conversation has added.
    private mutating func readTools(adding lists: [ClientTools.List], _ parameters: inout Parameters) throws(MeshError)
    {
        let inherited = ClientTools.List(
            entries: self.settings.addedTools ?? [], place: "previous_response_id.tools", replaces: true)
        let limit = self.settings.isServed == true ? ClientTools.servedLimit : ClientTools.agentLimit
        try self.call.readTools(&parameters, into: ClientTools(limit: limit), adding: [inherited] + lists)
        try self.call.readToolChoice(&parameters)
        let added = inherited.entries + lists.flatMap(\.entries)
        self.settings.addedTools = added.isEmpty ? nil : added
    }

    /// A served model has the API's default. An agent manages its context itself, unless the request forbids that.
    private mutating func readTruncation(_ parameters: inout Parameters) throws(MeshError) {
        let asked = try parameters.take("truncation", as: "auto or disabled") {
            $0.string.flatMap(ClientRequest.Truncation.init(rawValue:))
        }
        guard self.settings.isServed == true || asked == .disabled else { return }
        guard self.call.clientObstacle == nil else {
            if asked == .disabled { parameters.passOver("truncation") }
            return
        }
        self.call.client.truncation = asked ?? .disabled
    }

    /// The item precedes the message, where a program may not expect it. So only a served model's stream has it unasked.
    private mutating func readReasoning(_ parameters: inout Parameters) {
        guard !self.settings.isBackground else { return }
        if let reasoning = parameters.body["reasoning"]?.object, let summary = reasoning["summary"]?.string,
            summary != "none"
        {
            self.reasoningForm = .summary
            parameters.use("reasoning.summary")
            if reasoning.count == 1 { parameters.use("reasoning") }
        } else if self.isStreamed, self.settings.isServed == true {
            self.reasoningForm = .content
        }
    }

    private mutating func readEcho(_ parameters: inout Parameters) throws(MeshError) {
        let isBackground = try parameters.flag("background") ?? false
        let isStored = try parameters.flag("store") ?? true
        self.call.start.failsFast = !isBackground
        self.call.start.acceptsPartial = true
        self.call.start.isUnstored = !isStored
        if isBackground, !isStored { try parameters.refuse("store", "must be true for a background response") }
        let metadata = try parameters.take("metadata", as: "an object of strings") {
            $0.object?.values.allSatisfy { $0.string != nil } == true ? $0 : nil
        }
        var echo: [String: JSONValue] = [
            "background": .bool(isBackground), "store": .bool(isStored), "metadata": metadata ?? [:], "tools": [],
            "tool_choice": "auto", "parallel_tool_calls": true, "text": ["format": ["type": "text"]],
        ]
        for name in ["model", "instructions", "previous_response_id"] {
            echo[name] = try parameters.text(name).map(JSONValue.string) ?? .null
        }
        for name in ["tools", "tool_choice", "parallel_tool_calls", "text", "user", "safety_identifier"] {
            if let value = parameters.body[name], value != .null { echo[name] = value }
        }
        self.settings.echo.merge(echo) { $1 }
    }

    /// A served model answers as an agent that has nothing but that model, so its responses are runs too.
    private mutating func serve(_ model: String, _ parameters: inout Parameters) throws(MeshError) {
        guard self.call.start.session == nil else {
            throw MeshError(.invalidArgument, "a served model has no sessions", hint: "use previous_response_id")
        }
        var sampling: [String: JSONValue] = [:]
        for (name, limit) in [("temperature", 2), ("top_p", 1)] {
            sampling[name] = try parameters.take(name, as: "a number from 0 to \(limit)") {
                0...Double(limit) ~= $0.double ?? -1 ? $0 : nil
            }
        }
        let limit = try parameters.take("max_output_tokens", as: "a whole number above 0") {
            $0.integer ?? 0 > 0 ? $0 : nil
        }
        self.settings.echo = sampling.merging(["max_output_tokens": limit ?? .null]) { $1 }
        sampling["max_tokens"] = limit
        sampling["reasoning_effort"] = try Self.setting("effort", of: "reasoning", &parameters)
        let spec: JSONValue = [
            "model": ["primary": ["provider": "mesh", "model": .string(model), "parameters": .object(sampling)]],
            "memory": ["conversational": ["max_turns": 10_000]],
        ]
        let definition: JSONValue = [
            "apiVersion": "meshnode/v1", "kind": "Agent", "metadata": ["name": "model"], "spec": spec,
        ]
        self.call.start.spec = definition.json
        self.settings.isServed = true
    }

    // MARK: The conversation

    /// A client that names a conversation sends only the results of its tools. The ids of the calls name their run.
    private func responseOfSession(answeredBy input: [ChatMessage]) async throws -> String? {
        guard let session = self.call.start.session, !input.contains(where: { $0.role == .user }),
            let id = input.lazy.compactMap(\.toolCallID).first.flatMap(ClientRequest.run(ofCall:)),
            let run = try await self.call.service.questions.run(id, continuedBy: self.call.start),
            run.view.session == session
        else { return nil }
        let question = try await self.call.service.questions.questionsAsked(by: run).last
        return "resp_" + id + (question.map { "_" + $0.id } ?? "")
    }

    /// A session takes one message of the user at a time, so those in a row become one. Its own conversation replaces
    /// what precedes them.
    private static func forSession(_ input: [ChatMessage], _ parameters: inout Parameters) -> [ChatMessage] {
        guard let last = input.lastIndex(where: { $0.role == .user }) else { return input }
        let first = input[..<last].lastIndex { $0.role == .assistant || $0.role == .tool }.map { $0 + 1 } ?? 0
        for index in 0..<first where input[index].role != .system { parameters.passOver("input[\(index)]") }
        let row = input[first...last].filter { $0.role == .user }
        let joined = ChatMessage(
            .user, row.map(\.content).joined(separator: "\n\n"), files: row.flatMap { $0.files ?? [] })
        var input = input
        input.replaceSubrange(first...last, with: input[first...last].filter { $0.role == .system } + [joined])
        return input
    }

    /// What the previous response was asked, without its instructions, and what it has answered.
    private mutating func previous(_ id: String) async throws -> (stored: [ChatMessage], output: [ChatMessage]) {
        let found: (response: AgentResponse, run: RunHistory, hasEnded: Bool)
        do { found = try await AgentResponse.find(id, self.call.service) } catch let error as MeshError
            where error.code == .notFound
        {
            throw HTTPFailure(.badRequest, "previous_response_not_found", error.message, hint: error.hint)
        }
        let response = found.response
        let run = found.run.view
        guard found.hasEnded else {
            throw MeshError(.invalidArgument, "the response \(id) has not ended", hint: "wait for it, or cancel it")
        }
        self.call.start.user = self.call.start.user ?? run.user
        guard self.call.start.user == run.user || run.user == nil else {
            throw MeshError(.invalidArgument, "the response \(id) belongs to another user")
        }
        if run.agent == self.call.start.agent { self.call.start.session = self.call.start.session ?? run.session }
        self.settings.addedTools = response.settings.addedTools
        let files = try await self.call.service.files.suppliedFiles(of: found.run)
        let supplied = SuppliedConversation(in: found.run.variables, files: files.earlier)
        let hadInstructions = response.settings.echo["instructions"]?.string?.isEmpty == false
        let outcome = try await response.outcome()
        let output = ChatMessage(.assistant, outcome.text, toolCalls: outcome.calls.isEmpty ? nil : outcome.calls)
        let question = ChatMessage(.user, run.input.text, files: files.own)
        return (supplied.earlier.dropFirst(hadInstructions ? 1 : 0) + [question] + supplied.turn, [output])
    }

    private func input(_ json: JSONValue, _ parameters: inout Parameters) async throws -> ResponseInput {
        let question: JSONValue = ["role": "user", "content": json]
        guard let items = json.string == nil ? json.array : [question] else {
            throw MeshError(.invalidArgument, "'input' must be a string or a list of items")
        }
        var input = ResponseInput()
        var references = 0
        for (index, var item) in items.enumerated() {
            if item["role"] == nil, item["type"] ?? "item_reference" == "item_reference", let id = item["id"]?.string,
                references < Self.referencesMax
            {
                references += 1
                item = try await self.item(id, at: "input[\(index)]")
            }
            // Only a served model takes the effort.
            if item["type"] == "configuration_update", item["reasoning"] != nil, self.settings.isServed != true {
                parameters.passOver("input[\(index)].reasoning")
            }
            try input.add(item, at: index, isLast: index == items.count - 1, &parameters)
        }
        return input
    }

    /// An item of an earlier response's output.
    private func item(_ id: String, at place: String) async throws -> JSONValue {
        // Reasoning is not stored as an item, and the model gets none from the input.
        if id.hasPrefix(ResponseReasoning.idPrefix) { return ["type": "reasoning"] }
        let suffix = id.drop { $0 != "_" }.prefix { $0 != "-" }
        let (response, _, hasEnded) = try await AgentResponse.find("resp" + suffix, self.call.service)
        guard hasEnded,
            let item = try await response.items(of: response.outcome()).first(where: { $0["id"]?.string == id })
        else { throw MeshError(.notFound, "\(place): there is no item '\(id.prefix(64))'") }
        return item
    }

    // MARK: Answering

    func response() async throws -> Response {
        var known = try await self.call.answerQuestion()
        if self.settings.isBackground || !self.isStreamed {
            known = try await self.call.begin(unless: known)
        } else if known == nil {
            try await self.call.check()
        }
        guard self.isStreamed else {
            let response = try await self.begin(unless: known)
            guard !self.settings.isBackground else {
                return .json(JSONValue.object(response.json(status: "queued")), headers: self.headers)
            }
            let outcome = try await response.outcome(owns: true)
            if let failure = outcome.failure { throw failure }
            return .json(response.json(outcome), headers: self.headers)
        }
        // A run that ends with its connection starts inside the stream, which is never written if the caller has gone.
        return .eventStream(headers: self.headers) { [known] stream in
            var events: ResponseEvents
            do { events = ResponseEvents(try await self.begin(unless: known)) } catch {
                return try await stream.write(ResponseEvents.failure(error, number: 0))
            }
            try await events.write(to: &stream, owns: !self.settings.isBackground)
        }
    }

    private func begin(unless known: RunPart?) async throws -> AgentResponse {
        AgentResponse(
            service: self.call.service, part: try await self.call.begin(unless: known), settings: self.settings,
            created: Int(clamping: wallClock() / 1_000),
            asksInProse: self.settings.isBackground || !self.call.needsStructure, reasoningForm: self.reasoningForm)
    }
}
