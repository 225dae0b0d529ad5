import MeshAPI
import MeshModels
import MeshRuns
import Testing

@Suite(.timeLimit(.minutes(1))) struct ReplyTests {
    private static let plain = "primary: {model: m, endpoint: 'URL', max_retries: 0}"

    private static func spelling(_ text: String) -> [LoopbackServer.Step] {
        .response(200, text.map { chunk(["content": .string(String($0))]) }.joined() + done)
    }

    @Test(
        "think tags are no part of the answer, wherever the pieces end",
        arguments: [
            ("\n<think>a < é</think>\n\nb </think>", "a < é", "b </think>"), ("[THINK]a[/THINK]b", "a", "b"),
            ("a\n</think>\n\nb", "a\n", "b"), ("<thin", "", "<thin"), (" <b>", "", " <b>"),
            ("Write <think>a</think>.", "", "Write <think>a</think>."),
            ("End with `</think>`.", "", "End with `</think>`."),
        ])
    func thinkTags(content: String, reasoning: String, answer: String) async throws {
        try await ModelFixture.run(Self.plain, Self.spelling(content)) { model in
            let reply = try await model.chat()
            #expect(reply.text == answer && model.text == answer && model.reasoning == reasoning)
        }
    }

    @Test(
        "an answer that broke off is a failure",
        arguments: [
            chunk(["content": "Do"], finish: "error"), chunk(["content": "Do"], finish: "insufficient_system_resource"),
            chunk(["content": "Do"], finish: "abort"), chunk(["content": "<think>Do"], finish: "stop"),
            #"data: {"choices":[{"delta":{},"finish_reason":"stop"}],"x_groq":{"error":"over_capacity"}}"# + "\n\n",
        ])
    func brokeOff(stream: String) async throws {
        try await ModelFixture.run(Self.plain, .response(200, stream + "data: [DONE]\n\n")) { model in
            let error = try await model.failure()
            #expect(["model_provider_unavailable", "model_stream_interrupted"].contains(error.code))
        }
    }

    @Test("the token limit cuts off the last call, whatever its arguments are", arguments: ["", "{}", #"{"x":"#])
    func cutCall(arguments: String) async throws {
        let calls: JSONValue = [
            ["index": 0, "id": "a", "function": ["name": "f", "arguments": "{}"]],
            ["index": 1, "id": "b", "function": ["name": "f", "arguments": .string(arguments)]],
        ]
        try await ModelFixture.run(Self.plain, .response(200, chunk(["tool_calls": calls], finish: "length"))) {
            model in
            let reply = try await model.chat()
            #expect(reply.toolCalls.map(\.arguments) == ["{}", ToolCall.cutArguments])
        }
    }

    @Test(
        "a wait in the body is understood",
        arguments: [
            (#"[{"error":{"details":[{"retryDelay": "90s"}]}}]"#, 90.0), ("Please try again in 2m3.5s.", 123.5),
            ("Please retry after 86 seconds.", 86), ("Please try again in 61500ms.", 61.5),
        ])
    func wait(body: String, seconds: Double) async throws {
        try await ModelFixture.run(Self.plain, .response(429, body)) { model in
            let error = try await model.failure()
            #expect(error.message.contains("asks to wait for \(Duration.seconds(seconds))"))
        }
    }

    @Test("comments show that a queued request is alive")
    func comments() async throws {
        let waiting: [LoopbackServer.Step] = (0..<40).flatMap { _ in [.send(": wait\n\n"), .pause(.milliseconds(100))] }
        let yaml = "primary: {model: m, endpoint: 'URL', max_retries: 0, timeout: 3}"
        try await ModelFixture.run(yaml, [.head(200)] + waiting + [.send(chunk(["content": "Hi"]) + done), .end]) {
            model in
            let reply = try await model.chat()
            #expect(reply.text == "Hi")
        }
    }

    @Test(
        "reasoning counts as output once, and cached input has its own price",
        arguments: [
            #""completion_tokens":100,"prompt_tokens_details":{"cached_tokens":15}"#,
            #""completion_tokens":1000,"completion_tokens_details":{"reasoning_tokens":900},"prompt_cache_hit_tokens":15"#,
        ])
    func usage(fields: String) async throws {
        let yaml =
            "primary: {model: m, endpoint: 'URL', price: {input: 4000000, cached_input: 1000000, output: 2000000}}"
        let usage = #"data: {"usage":{"prompt_tokens":20,"total_tokens":1020,\#(fields)}}"# + "\n\n"
        try await ModelFixture.run(yaml, .response(200, chunk(["content": "Hi"]) + usage + done)) { model in
            var expected = Usage(tokensIn: 20, tokensOut: 1_000, cost: 2_035)
            (expected.tokensCached, expected.tokensReasoning) = (15, 900)
            let reply = try await model.chat()
            #expect(reply.usage == expected)
        }
    }
}
