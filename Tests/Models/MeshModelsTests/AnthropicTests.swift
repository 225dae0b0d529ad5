import MeshAPI
import MeshModels
import MeshRuns
import NIOHTTP1
import Testing

/// The responses are written from Anthropic's documentation.
@Suite(.timeLimit(.minutes(1))) struct AnthropicTests {
    private static let yaml = "primary: {provider: anthropic, model: m, endpoint: 'URL'}"
    private static let messages = [
        ChatMessage(.system, "Be brief."), ChatMessage(.user, "hi"),
        ChatMessage(
            .assistant, "",
            toolCalls: [.init(id: "f:0", name: "f", arguments: #"{"x":1}"#), .init(id: "b", name: "f", arguments: "{")]),
        ChatMessage(.tool, "1", toolCallID: "f:0", toolName: "f"),
        ChatMessage(.tool, "2", toolCallID: "b", toolName: "f"),
    ]

    private static func stream(_ events: JSONValue...) -> [LoopbackServer.Step] {
        .response(200, events.map { "event: \($0["type"]?.text ?? "")\ndata: \($0.json)\n\n" }.joined())
    }

    private static func delta(_ index: Int, _ delta: JSONValue) -> JSONValue {
        ["type": "content_block_delta", "index": .integer(index), "delta": delta]
    }

    private static func call(_ index: Int, _ id: JSONValue) -> JSONValue {
        let block: JSONValue = ["type": "tool_use", "id": id, "name": "f", "input": [:]]
        return ["type": "content_block_start", "index": .integer(index), "content_block": block]
    }

    @Test("a request has Anthropic's form, and the reply has text, tool calls and usage")
    func exchange() async throws {
        let script = Self.stream(
            ["type": "message_start", "message": ["usage": ["input_tokens": 20, "cache_read_input_tokens": 5]]],
            ["type": "ping"], Self.delta(0, ["type": "text_delta", "text": "Looking."]), Self.call(1, "t1"),
            Self.delta(1, ["type": "input_json_delta", "partial_json": #"{"x""#]),
            Self.delta(1, ["type": "input_json_delta", "partial_json": ":2}"]), Self.call(2, "t2"),
            ["type": "message_delta", "delta": ["stop_reason": "tool_use"], "usage": ["output_tokens": 9]],
            ["type": "message_stop"])
        try await ModelFixture.run(Self.yaml, script) { model in
            var request = ChatRequest(
                messages: Self.messages, tools: [.init(name: "f", description: "d", parameters: ["type": "object"])])
            request.providerKey = try ProviderKey(provider: "anthropic", secret: "key")
            let reply = try await model.chat(request)
            #expect(reply.text == "Looking." && reply.reasoning == nil)
            #expect(reply.usage.tokensIn == 25 && reply.usage.tokensOut == 9 && reply.usage.tokensCached == 5)
            #expect(
                reply.toolCalls == [
                    .init(id: "t1", name: "f", arguments: #"{"x":2}"#), .init(id: "t2", name: "f", arguments: "{}"),
                ])
            let sent = model.server.requests[0]
            #expect(sent.uri == "/v1/messages" && sent.headers["x-api-key"] == ["key"])
            #expect(sent.headers["anthropic-version"] == ["2023-06-01"])
            let expected = """
                {"model": "m", "stream": true, "max_tokens": 32000, "cache_control": {"type": "ephemeral"},
                 "system": [{"type": "text", "text": "Be brief.", "cache_control": {"type": "ephemeral"}}],
                 "tools": [{"name": "f", "description": "d", "input_schema": {"type": "object"}}],
                 "messages": [
                  {"role": "user", "content": [{"type": "text", "text": "hi"}]},
                  {"role": "assistant", "content": [{"type": "tool_use", "id": "f_0", "name": "f", "input": {"x": 1}},
                                                    {"type": "tool_use", "id": "b", "name": "f", "input": {}}]},
                  {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "f_0", "content": "1"},
                                               {"type": "tool_result", "tool_use_id": "b", "content": "2"}]}]}
                """
            #expect(try sent.body == JSON.decode(JSONValue.self, from: expected.utf8))
        }
    }

    @Test("an error event and a cut stream are retried, and a whole message is understood")
    func retries() async throws {
        let text = Self.delta(0, ["type": "text_delta", "text": "x"])
        let overloaded = Self.stream(
            text, ["type": "error", "error": ["type": "overloaded_error", "message": "busy"]])
        let whole = #"{"type":"message","content":[{"type":"text","text":"Hi"}],"stop_reason":"max_tokens"}"#
        try await ModelFixture.run(Self.yaml, overloaded, Self.stream(text), .response(200, whole)) { model in
            let reply = try await model.chat(ChatRequest(messages: Self.messages))
            #expect(reply.text == "Hi" && model.text == "Hi" && reply.isTruncated && model.retries.count == 2)
            #expect(model.server.requests[0].body?.json.contains("tool_use") == false)
        }
    }
}
