import Foundation
import MeshAPI
import MeshDocuments
import MeshModels
import MeshRuns
import NIOHTTP1
import Testing

@Suite(.timeLimit(.minutes(1))) struct ProviderTests {
    private static let plain = "primary: {model: m, endpoint: 'URL'}"
    private static let conversation = ChatRequest(
        messages: [
            ChatMessage(
                .assistant, "",
                toolCalls: [
                    .init(id: "a", name: "f", arguments: #"{"x":1}"#), .init(id: "b", name: "f", arguments: "{x"),
                ]),
            ChatMessage(.tool, "2", toolCallID: "a", toolName: "f"),
        ], tools: [ToolDescription(name: "f", description: "d", parameters: ["type": "object"])],
        responseSchema: ["type": "string"])
    private static let tools: JSONValue = [
        ["type": "function", "function": ["name": "f", "description": "d", "parameters": ["type": "object"]]]
    ]

    @Test("an OpenAI request carries the conversation, tools and parameters, and the reply has text and usage")
    func openAI() async throws {
        let stream =
            chunk(["role": "assistant", "content": .null]) + chunk(["content": "Hel"])
            + chunk(["content": "lo"], finish: "stop")
            + #"data: {"choices":[],"usage":{"prompt_tokens":7,"completion_tokens":2}}"# + "\n\ndata: [DONE]\n\n"
        let yaml = "primary: {provider: vllm, model: m, endpoint: 'URL/v1/', max_tokens: 9, parameters: {seed: 1}}"
        try await ModelFixture.run(yaml, .response(200, stream)) { model in
            let reply = try await model.chat(Self.conversation)
            #expect(
                reply
                    == ChatReply(
                        text: "Hello", toolCalls: [], usage: Usage(tokensIn: 7, tokensOut: 2), provider: "vllm",
                        model: "m"))
            #expect(model.events == [.text("Hel"), .text("lo")])
            let request = model.server.requests[0]
            #expect(request.uri == "/v1/chat/completions" && !request.headers.contains(name: "authorization"))
            let calls: JSONValue = [
                ["id": "a", "type": "function", "function": ["name": "f", "arguments": #"{"x":1}"#]],
                ["id": "b", "type": "function", "function": ["name": "f", "arguments": "{}"]],
            ]
            let expected: JSONValue = [
                "model": "m", "stream": true, "stream_options": ["include_usage": true], "seed": 1, "max_tokens": 9,
                "tools": Self.tools,
                "messages": [
                    ["role": "assistant", "content": "", "tool_calls": calls],
                    ["role": "tool", "content": "2", "tool_call_id": "a"],
                ],
            ]
            #expect(request.body == expected)
            _ = try await model.chat()
            #expect(model.server.connections == 1)
        }
    }

    @Test("Ollama gets options and arguments as objects, and its calls need no ids")
    func ollama() async throws {
        let stream = """
            {"message":{"content":"Hi","thinking":"hm"},"done":false}
            {"message":{"content":"","tool_calls":[{"function":{"name":"f","arguments":{"x":1}}}]},"done":false}
            {"message":{"content":"","tool_calls":[{"function":{"name":"f","arguments":{"x":2}}}]},"done":false}
            {"done":true,"prompt_eval_count":5,"eval_count":3}
            """
        let yaml = "primary: {provider: ollama, model: m, endpoint: 'URL', parameters: {max_tokens: 9, think: false}}"
        try await ModelFixture.run(yaml, .response(200, stream)) { model in
            let reply = try await model.chat(Self.conversation)
            #expect(reply.text == "Hi" && reply.usage == Usage(tokensIn: 5, tokensOut: 3))
            #expect(reply.toolCalls.map(\.arguments) == [#"{"x":1}"#, #"{"x":2}"#])
            let body = try #require(model.server.requests[0].body)
            #expect(model.server.requests[0].uri == "/api/chat")
            #expect(body["options"] == ["num_predict": 9] && body["think"] == false && body["tools"] == Self.tools)
            #expect(body["truncate"] == false && body["shift"] == false && model.reasoning == "hm")
            let messages = try #require(body["messages"]?.array)
            #expect(messages[0]["tool_calls"]?.array?.map { $0["function"]?["arguments"] } == [["x": 1], [:]])
            #expect(messages[1]["tool_name"] == "f")
            _ = try await model.chat(ChatRequest(messages: [], responseSchema: ["type": "string"]))
            #expect(model.server.requests[1].body?["format"] == ["type": "string"])
        }
    }

    @Test("Azure gets its key in api-key and keeps its query, and the key file is read for each request")
    func azure() async throws {
        try await withKeyFile("first\n") { path in
            let yaml =
                "primary: {provider: azure, model: m, api_key_file: \(path), endpoint: 'URL/openai/deployments/m?api-version=1'}"
            try await ModelFixture.run(yaml, hello) { model in
                _ = try await model.chat()
                try "second".write(toFile: path, atomically: true, encoding: .utf8)
                _ = try await model.chat()
                #expect(model.server.requests.map { $0.headers["api-key"] } == [["first"], ["second"]])
                #expect(model.server.requests[0].uri == "/openai/deployments/m/chat/completions?api-version=1")
            }
        }
    }

    private static let dialects: [String] = [
        chunk(["content": "Hé"], finish: "stop"),
        chunk(["content": "Hé"], finish: "stop") + "data:[DONE]",
        (": ping\n\nevent: message\n" + chunk(["content": "Hé"]) + done).replacing("\n", with: "\r\n"),
        (chunk(["content": "H"]) + chunk(["content": "é"]) + done).replacing("\n\n", with: "\n"),
        "\u{FEFF}" + chunk(["content": [["type": "text", "text": "Hé"]], "reasoning_content": "hm"]) + done,
        "data: {\"choices\":\ndata: [{\"delta\":{\"content\":\"Hé\"}}]}\n\n" + done,
        #"{"choices":[{"message":{"content":"Hé","tool_calls":null}}],"error":null}"#,
        "{\n  \"choices\": [\n\n {\"message\": {\"content\": \"Hé\"}}\n]\n}\n",
    ]

    @Test("each dialect gives the same answer, also in pieces of one character", arguments: dialects)
    func dialect(body: String) async throws {
        try await ModelFixture.run(Self.plain, [.head(200)] + body.unicodeScalars.map { .send(String($0)) } + [.end]) {
            model in
            let reply = try await model.chat()
            #expect(reply.text == "Hé" && model.text == "Hé" && model.retries.isEmpty)
        }
    }

    private static let callStreams: [[String]] = [
        [
            #"{"index":0,"id":"a","function":{"name":"f","arguments":"{\"x\""}}"#,
            #"{"index":1,"id":"b","function":{"name":"g"}}"#, #"{"index":0,"function":{"arguments":":1}"}}"#,
        ],
        [
            #"{"id":"a","function":{"name":"f","arguments":"{\"x\""}}"#, #"{"function":{"arguments":":1}"}}"#,
            #"{"function":{"name":"g","arguments":""}}"#,
        ],
        [
            #"{"index":0,"id":"a","function":{"name":"f","arguments":{"x":1}}}"#,
            #"{"index":0,"id":"b","function":{"name":"g","arguments":null}}"#,
        ],
        [
            #"{"index":0,"id":"a","function":{"name":"f","arguments":"{\"x\""}}"#,
            #"{"index":0,"id":"a","function":{"name":"f","arguments":":1}"}}"#,
            #"{"index":1,"id":"a","function":{"name":"g"}}"#,
        ],
    ]

    @Test("pieces of tool calls are joined, with or without indexes and ids", arguments: callStreams)
    func calls(pieces: [String]) async throws {
        let stream = try pieces.map { chunk(["tool_calls": [try JSON.decode(from: $0.utf8)]]) }.joined() + done
        try await ModelFixture.run(Self.plain, .response(200, stream)) { model in
            let reply = try await model.chat()
            #expect(reply.toolCalls.map { $0.name + $0.arguments } == [#"f{"x":1}"#, "g{}"])
        }
    }

    @Test("a field that the server refuses by name is dropped")
    func refusedField() async throws {
        try await ModelFixture.run(Self.plain, .response(500, "response_format: invalid"), hello) { model in
            _ = try await model.chat(ChatRequest(messages: [], responseSchema: ["type": "string"]))
            #expect(model.server.requests.map { $0.body?["response_format"]?["type"] } == ["json_schema", nil])
            #expect(model.retries.isEmpty)
        }
    }

    @Test(
        "a finished answer is returned even if the response stays open or is cut",
        arguments: [[], [LoopbackServer.Step.cut]])
    func unfinishedResponse(ending: [LoopbackServer.Step]) async throws {
        try await ModelFixture.run(Self.plain, hello.dropLast() + [.pause(.milliseconds(200))] + ending) { model in
            let reply = try await model.chat()
            #expect(reply.text == "Hello" && model.retries.isEmpty)
        }
    }

    @Test("a whole JSON answer counts even if its connection is cut")
    func cutAfterDocument() async throws {
        let body = #"{"choices":[{"message":{"content":"Hi"}}]}"#
        try await ModelFixture.run(Self.plain, [.head(200), .send(body), .pause(.milliseconds(200)), .cut]) { model in
            let reply = try await model.chat()
            #expect(reply.text == "Hi" && model.text == "Hi")
        }
    }

    @Test("text arrives before the response ends, and cancellation closes the connection")
    func cancellation() async throws {
        try await ModelFixture.run(Self.plain, [.head(200), .send(chunk(["content": "He"]))]) { model in
            let task = Task { try await model.chat() }
            try await LoopbackServer.until { model.text == "He" }
            task.cancel()
            await #expect(throws: CancellationError.self) { try await task.value }
            try await LoopbackServer.until { model.server.closedConnections == 1 }
            #expect(model.retries.isEmpty)
        }
    }

    @Test("many streams to one server are open at once")
    func concurrency() async throws {
        try await ModelFixture.run(Self.plain, [.awaitRequests(200)] + hello) { model in
            try await withThrowingTaskGroup { group in
                for _ in 0..<200 { group.addTask { try await model.chat() } }
                for try await reply in group { #expect(reply.text == "Hello") }
            }
            #expect(model.server.connections >= 200)
        }
    }

    @Test(
        "a bad model is refused with its position, and no secret is repeated",
        arguments: [
            ("provider: olama", "did you mean 'ollama'?"), ("provider: litellm", "not supported in this version"),
            ("price: {input: -1, output: 0}", "must be from 0"), ("capabilities: [tool]", "is not a capability"),
            ("api_key: sk-SECRET", "api_key_env"), ("api_key_env: sk-SECRET", "name of an environment variable"),
            ("endpoint: 'http://u:SECRET@h'", "credentials"), ("endpoint: 'http://h?key=SECRET'", "credentials"),
            ("endpoint: 'h:80'", "not an HTTP"), ("endpoint: 'http://h:99999'", "not an HTTP"),
            ("timeout: 0", "must be from"),
            ("api_key_file: key", "absolute"), ("parameters: {stream: 7}", "cannot be set"),
            ("modle: m", "'model'?"),
        ])
    func refused(field: String, expected: String) throws {
        let error = try #require(throws: DocumentError.self) {
            try ModelFixture.spec("primary:\n  max_retries: 1\n  \(field)")
        }
        #expect(error.place?.line == 3)
        #expect("\(error) \(error.hint)".contains(expected) && !"\(error) \(error.hint)".contains("SECRET"))
    }
}
