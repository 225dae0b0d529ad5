import MeshAPI
import MeshModels
import MeshRuns
import Testing

/// The refusals are worded as the providers' users have reported them.
@Suite(.timeLimit(.minutes(1))) struct DialectTests {
    private static let question = ChatMessage(.user, "hi")
    private static let tools = [ToolDescription(name: "f", description: "d", parameters: ["type": "object"])]
    private static let foreignCall = ChatRequest(
        messages: [
            question, ChatMessage(.assistant, "", toolCalls: [.init(id: "toolu_01A2", name: "f", arguments: "{}")]),
            ChatMessage(.tool, "1", toolCallID: "toolu_01A2", toolName: "f"),
        ], tools: tools)
    private static let claude: [LoopbackServer.Step] = .response(
        200,
        #"""
        {"type": "message", "stop_reason": "end_turn", "content": [{"type": "thinking", "thinking": "a", "signature": "s"},
         {"type": "text", "text": "é"}, {"type": "redacted_thinking", "data": "d"}, {"type": "text", "text": "b"}]}
        """#)

    private static func yaml(_ fields: String) -> String { "primary: {model: m, endpoint: 'URL', \(fields)}" }

    private static func refusal(_ message: String, status: UInt = 400) -> [LoopbackServer.Step] {
        .response(status, (["error": ["message": .string(message)]] as JSONValue).json)
    }

    private static func conversation(after reply: ChatReply) -> ChatRequest {
        var message = ChatMessage(.assistant, reply.text, toolCalls: reply.toolCalls.isEmpty ? nil : reply.toolCalls)
        message.reasoning = reply.reasoning
        return ChatRequest(messages: [Self.question, message, Self.question], tools: Self.tools)
    }

    @Test(
        "a tuning parameter that the model refuses is left out from then on, with a warning",
        arguments: [
            ("temperature", "`temperature` is deprecated for this model."),
            ("temperature", "Unsupported value: 'temperature' does not support 0 with this model."),
            ("presence_penalty", "Argument not supported on this model: presencePenalty"),
        ])
    func parameter(name: String, message: String) async throws {
        try await ModelFixture.run(Self.yaml("parameters: {\(name): 0, seed: 1}"), Self.refusal(message), hello) {
            model in
            _ = try await model.chat()
            let reply = try await model.chat()
            #expect(model.server.requests.map { $0.body?[name] } == [0, nil, nil])
            #expect(model.server.requests[2].body?["seed"] == 1 && reply.warnings.map { $0.contains(name) } == [true])
        }
    }

    @Test(
        "a bad value or a misspelled parameter still fails",
        arguments: ["temperature must be at most 2", "Unrecognized request argument supplied: temprature"])
    func mistake(message: String) async throws {
        let yaml = Self.yaml("parameters: {temperature: 9, temprature: 1}")
        try await ModelFixture.run(yaml, Self.refusal(message)) { model in
            let error = try await model.failure()
            #expect(error.code == "model_request_rejected" && model.server.requests.count == 1)
        }
    }

    @Test("a change that has not helped is forgotten")
    func forgets() async throws {
        let renamed = Self.refusal("Use 'max_completion_tokens' instead.")
        try await ModelFixture.run(Self.yaml("max_tokens: 9"), renamed, Self.refusal("no"), hello) { model in
            _ = try await model.failure()
            _ = try await model.chat()
            #expect(model.server.requests.map { $0.body?["max_completion_tokens"] } == [nil, 9, nil])
        }
    }

    @Test("another model's call gets the id, the reasoning or the signature that the server asks for")
    func foreignHistory() async throws {
        try await ModelFixture.run(
            Self.yaml(""), Self.refusal("Tool call id was toolu_01A2 but must be a-z, A-Z, 0-9, with a length of 9."),
            Self.refusal("The `reasoning_content` in the thinking mode must be passed back to the API."),
            Self.refusal("Function call is missing a thought_signature in functionCall parts."), hello
        ) { model in
            _ = try await model.chat(Self.foreignCall)
            let messages = try #require(model.server.requests[3].body?["messages"]?.array)
            let call = try #require(messages[1]["tool_calls"]?.array?.first)
            #expect(call["id"]?.text.count == 9 && call["id"] == messages[2]["tool_call_id"])
            #expect(call["extra_content"] == ["google": ["thought_signature": "skip_thought_signature_validator"]])
            #expect(messages[1]["reasoning_content"] == " ")
        }
    }

    @Test("an empty answer does not go back empty")
    func emptyAnswer() async throws {
        try await ModelFixture.run(Self.yaml(""), hello) { model in
            _ = try await model.chat(
                ChatRequest(messages: [Self.question, ChatMessage(.assistant, ""), Self.question]))
            #expect(model.server.requests[0].body?["messages"]?.array?[1]["content"] == "(no answer)")
        }
    }

    private static let echoes: [(pieces: [JSONValue], field: String, expected: JSONValue)] = [
        ([["reasoning_content": "a"], ["reasoning_content": "b"]], "reasoning_content", "ab"),
        (
            [
                ["reasoning": "a", "reasoning_details": [["type": "reasoning.text", "index": 0, "text": "a"]]],
                ["reasoning": "b", "reasoning_details": [["type": "reasoning.text", "index": 0, "text": "b"]]],
                ["reasoning_details": [["type": "reasoning.text", "index": 0, "signature": "s"]]],
            ], "reasoning_details", [["type": "reasoning.text", "index": 0, "text": "ab", "signature": "s"]]
        ),
        (
            [["content": [["type": "thinking", "thinking": [["type": "text", "text": "ab"]]]]]], "content",
            [["type": "thinking", "thinking": [["type": "text", "text": "ab"]]], ["type": "text", "text": "Hi"]]
        ),
    ]

    @Test("reasoning goes back in the form that it came in", arguments: echoes.indices)
    func echo(index: Int) async throws {
        let (pieces, field, expected) = Self.echoes[index]
        let stream = pieces.map { chunk($0) }.joined() + chunk(["content": "Hi"]) + done
        try await ModelFixture.run(Self.yaml(""), .response(200, stream)) { model in
            let reply = try await model.chat()
            #expect(reply.text == "Hi" && model.reasoning == "ab")
            _ = try await model.chat(Self.conversation(after: reply))
            #expect(model.server.requests[1].body?["messages"]?.array?[1][field] == expected)
        }
    }

    @Test("thinking blocks keep their places, and after one refusal are left out wherever they no longer fit")
    func thinkingBlocks() async throws {
        let stale = Self.refusal(
            "Invalid `signature` in `thinking` block. The block is bound to a different conversation.")
        try await ModelFixture.run(Self.yaml("provider: anthropic"), Self.claude, stale, Self.claude) { model in
            let request = Self.conversation(after: try await model.chat())
            for _ in 0..<2 { _ = try await model.chat(request) }
            let whole: JSONValue = [
                ["type": "thinking", "thinking": "a", "signature": "s"], ["type": "text", "text": "é"],
                ["type": "redacted_thinking", "data": "d"], ["type": "text", "text": "b"],
            ]
            let sent = model.server.requests.dropFirst().map { $0.body?["messages"]?.array?[1]["content"] }
            let texts: JSONValue = [["type": "text", "text": "é"], ["type": "text", "text": "b"]]
            #expect(sent == [whole, texts, texts])
        }
    }

    @Test(
        "a refusal says which part of the conversation is at fault",
        arguments: [
            ("anthropic", "messages.2.content.1.tool_result: invalid text", Refusal.Cause?.some(.content), [3]),
            ("anthropic", "messages.1.content.0.tool_use.input: too deep", .call, [1]),
            ("openai", "Invalid 'messages[2].content': string too long.", .content, [2]),
            ("openai", "Invalid 'messages[99].content'.", .unknown, []),
            ("openai", "Input data may contain inappropriate content.", .content, []),
            ("openai", "Bad request.", .unknown, []),
            ("openai", "The maximum context length is 4096 tokens.", nil, []),
        ])
    func pointing(provider: String, message: String, cause: Refusal.Cause?, messages: [Int]) async throws {
        let calls = ["a", "b"].map { ToolCall(id: $0, name: "read", arguments: "{}") }
        let results = calls.map { ChatMessage(.tool, "same", toolCallID: $0.id, toolName: $0.name) }
        let request = ChatRequest(
            messages: [Self.question, ChatMessage(.assistant, "", toolCalls: calls)] + results, tools: Self.tools)
        try await ModelFixture.run(Self.yaml("provider: \(provider)"), Self.refusal(message)) { model in
            let refusal = try await model.failure(request).refusal
            #expect(refusal?.cause == cause && refusal?.parts.map(\.message) ?? [] == messages)
        }
    }

    @Test("call ids that Anthropic's spelling makes equal are replaced once it refuses them")
    func collidingIDs() async throws {
        let calls = ["read:1", "read.1"].map { ToolCall(id: $0, name: "read", arguments: "{") }
        let results = calls.map { ChatMessage(.tool, "ok", toolCallID: $0.id, toolName: $0.name) }
        let request = ChatRequest(
            messages: [Self.question, ChatMessage(.assistant, "", toolCalls: calls)] + results, tools: Self.tools)
        let refusal = Self.refusal("messages.1.content.1: `tool_use` ids must be unique")
        try await ModelFixture.run(Self.yaml("provider: anthropic"), refusal, Self.claude) { model in
            _ = try await model.chat(request)
            let turns = model.server.requests[1].body?["messages"]?.array?.map { $0["content"]?.array ?? [] } ?? []
            #expect(Set(turns[1].map { $0["id"] }).count == 2 && turns[1].map { $0["input"] } == [[:], [:]])
            #expect(turns[1].map { $0["id"] } == turns[2].map { $0["tool_use_id"] })
        }
    }

    @Test("Anthropic's default limit gives way to the model's own, and caching can be turned off")
    func limit() async throws {
        let refusal = Self.refusal("max_tokens: 32000 > 8192, which is the maximum for claude-3-5-haiku-20241022")
        let yaml = Self.yaml("provider: anthropic, parameters: {cache_control: null}")
        try await ModelFixture.run(yaml, refusal, Self.claude) { model in
            for _ in 0..<2 { _ = try await model.chat(Self.foreignCall) }
            #expect(model.server.requests.map { $0.body?["max_tokens"] } == [32_000, 8_192, 8_192])
            #expect(model.server.requests[0].body?.json.contains("cache_control") == false)
        }
    }

    @Test("Azure's deployment moves to the Responses API, and its parameters with it")
    func responses() async throws {
        let yaml = """
            primary: {provider: azure, model: m, endpoint: 'URL/openai/deployments/m?api-version=1', max_tokens: 9,
                      parameters: {reasoning_effort: low, reasoning: {summary: auto}}}
            """
        let cut = #"""
            {"status": "incomplete", "incomplete_details": {"reason": "max_output_tokens"}, "error": null,
             "output": [{"type": "message", "content": [{"type": "output_text", "text": "Hi"}]}]}
            """#
        let refusal = Self.refusal("This model is only supported in v1/responses.", status: 404)
        try await ModelFixture.run(yaml, refusal, .response(200, cut)) { model in
            let reply = try await model.chat()
            let sent = model.server.requests[1]
            #expect(reply.text == "Hi" && reply.isTruncated && sent.uri == "/openai/v1/responses")
            #expect(sent.body?["max_output_tokens"] == 9 && sent.body?["store"] == false)
            #expect(sent.body?["reasoning"] == ["effort": "low", "summary": "auto"])
        }
    }

    @Test("a tool call that the server refuses goes back to the model, and is no outage")
    func invalidCall() async throws {
        let error = #"data: {"error": {"message": "order is not an integer", "code": "tool_use_failed"}}"# + "\n\n"
        try await ModelFixture.run(Self.yaml("circuit_breaker: {failures: 1}"), .response(200, error)) { model in
            for _ in 0..<2 {
                let error = try await model.failure()
                #expect(error.code == "model_invalid_tool_call")
            }
            #expect(model.server.requests.count == 6)
            #expect(model.server.requests[1].body?.json.contains("order is not an integer") == true)
        }
    }
}
