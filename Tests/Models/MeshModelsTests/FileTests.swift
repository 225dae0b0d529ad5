import MeshAPI
import MeshModels
import MeshRuns
import Testing

@Suite(.timeLimit(.minutes(1))) struct FileTests {
    private static let image = ChatFile(name: "a.png", mediaType: "image/png", bytes: [0, 1, 2], blob: "b")
    private static let pdf = ChatFile(name: "b.pdf", mediaType: "application/pdf", bytes: [3, 4, 5])
    private static let result = [
        ChatMessage(.assistant, "", toolCalls: [.init(id: "a", name: "f", arguments: "{}")]),
        ChatMessage(.tool, "seen", toolCallID: "a", toolName: "f", files: [image]),
    ]

    private static func yaml(_ provider: String) -> String {
        "primary: {provider: \(provider), model: m, endpoint: 'URL', max_retries: 0}"
    }

    private static func request(_ files: [ChatFile], then rest: [ChatMessage] = []) -> ChatRequest {
        ChatRequest(
            messages: [ChatMessage(.user, "hi", files: files)] + rest,
            tools: [.init(name: "f", description: "d", parameters: ["type": "object"])])
    }

    private static let forms = [
        "openai": """
        [{"role": "user", "content": [{"type": "text", "text": "hi"},
          {"type": "file", "file": {"filename": "b.pdf", "file_data": "data:application/pdf;base64,AwQF"}}]},
         {"role": "tool", "tool_call_id": "a", "content": "seen"},
         {"role": "user", "content": [{"type": "text", "text": "The tools returned 'a.png' (image/png)."},
          {"type": "image_url", "image_url": {"url": "data:image/png;base64,AAEC"}}]}]
        """,
        "openai_responses": """
        [{"role": "user", "content": [{"type": "input_text", "text": "hi"},
          {"type": "input_file", "filename": "b.pdf", "file_data": "data:application/pdf;base64,AwQF"}]},
         {"type": "function_call_output", "call_id": "a", "output": [{"type": "input_text", "text": "seen"},
          {"type": "input_image", "image_url": "data:image/png;base64,AAEC", "detail": "auto"}]}]
        """,
        "anthropic": """
        [{"role": "user", "content": [
          {"type": "document", "title": "b.pdf", "source": {"type": "base64", "media_type": "application/pdf", "data": "AwQF"}},
          {"type": "text", "text": "hi"}]},
         {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "a", "content": [{"type": "text", "text": "seen"},
          {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "AAEC"}}]}]}]
        """,
    ]

    @Test("a user's and a tool's files have each provider's form", arguments: forms.keys.sorted())
    func form(provider: String) async throws {
        try await ModelFixture.run(Self.yaml(provider), .response(401, "")) { model in
            _ = try await model.failure(Self.request([Self.pdf], then: Self.result))
            let body = model.server.requests[0].body
            var sent = try #require((body?["messages"] ?? body?["input"])?.array)
            sent.remove(at: 1)
            #expect(try sent == JSON.decode([JSONValue].self, from: Self.forms[provider, default: ""].utf8))
        }
    }

    @Test("a stored file has no bytes, and a text file is part of the message")
    func text() async throws {
        let stored = try JSON.decode(ChatFile.self, from: JSON.encode(Self.image))
        #expect(stored.bytes == nil && stored.blob == "b" && stored.size == 3)
        try await ModelFixture.run(Self.yaml("openai"), hello) { model in
            _ = try await model.chat(
                Self.request([stored, ChatFile(name: "c.csv", mediaType: "text/csv", bytes: Array("a,é".utf8))]))
            #expect(
                model.server.requests[0].body?["messages"]?.array?[0]["content"]
                    == "hi\n\n[The file 'a.png' (image/png) is no longer attached.]\n\nThe file 'c.csv' (text/csv):\na,é"
            )
        }
    }

    @Test("Gemini gets a PDF as an image's URL")
    func gemini() async throws {
        try await ModelFixture.run(Self.yaml("openai"), .response(400, "Invalid content part type: file"), hello) {
            model in
            _ = try await model.chat(Self.request([Self.pdf]))
            let part = model.server.requests[1].body?["messages"]?.array?[0]["content"]?.array?[1]
            #expect(part == ["type": "image_url", "image_url": ["url": "data:application/pdf;base64,AwQF"]])
        }
    }

    @Test("a model without vision fails for the user's image, and is told about a tool's")
    func refused() async throws {
        let refusal: [LoopbackServer.Step] = .response(500, #"{"error":{"message":"image input is not supported"}}"#)
        try await ModelFixture.run(Self.yaml("openai"), refusal, refusal, hello) { model in
            let error = try await model.failure(Self.request([Self.image]))
            #expect(error.code == "model_unsupported_input" && error.message.contains("'a.png' (image/png)"))
            let reply = try await model.chat(Self.request([], then: Self.result))
            #expect(reply.warnings.count == 1 && model.server.requests[2].body?.json.contains("cannot read it") == true)
        }
    }

    @Test("Ollama gets images only for a model with vision, and never a PDF")
    func ollama() async throws {
        try await ModelFixture.run(
            Self.yaml("ollama"), .response(200, #"{"capabilities":["completion"]}"#),
            .response(200, #"{"capabilities":["completion","vision"]}"#),
            .response(200, #"{"message":{"content":"A cat."},"done":true}"#)
        ) { model in
            for file in [Self.pdf, Self.image] {
                let error = try await model.failure(Self.request([file]))
                #expect(error.code == "model_unsupported_input")
            }
            _ = try await model.chat(Self.request([Self.image]))
            #expect(model.server.requests.map(\.uri) == ["/api/show", "/api/show", "/api/chat"])
            #expect(model.server.requests[2].body?["messages"]?.array?[0]["images"] == ["AAEC"])
        }
    }
}
