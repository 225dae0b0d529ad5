import MeshAPI
import MeshModels
import MeshRuns
import NIOHTTP1
import Testing

@Suite(.timeLimit(.minutes(1))) struct ModelFailureTests {
    private typealias Script = [LoopbackServer.Step]

    private static let once = "primary: {model: m, endpoint: 'URL', max_retries: 1}"
    private static let partial = chunk(["content": "Wrong"])

    private static let transient: [(Script, String)] = [
        (.response(503, #"{"error":{"code":503,"message":"Loading model"}}"#), "model_provider_unavailable"),
        (.response(429, "slow down"), "model_rate_limited"),
        (.response(429, "input tokens exceed the limit for this minute"), "model_rate_limited"),
        ([.cut], "model_stream_interrupted"),
        ([.head(200), .send(partial), .cut], "model_stream_interrupted"),
        (.response(200, partial), "model_stream_interrupted"),
        (.response(200, partial + "data: {\"choi\n\n" + done), "model_invalid_response"),
        (.response(200, #"data: {"\ud800":1,"choices":"# + "1}\n\n" + done), "model_invalid_response"),
        (.response(200, "<html>\n</html>"), "model_invalid_response"),
        (.response(200, partial + "data: {\"error\":{\"message\":\"oom\"}}\n\n"), "model_provider_unavailable"),
    ]

    @Test("a transient failure is retried, and the retry withdraws the text", arguments: transient.indices)
    func retried(index: Int) async throws {
        let (script, code) = Self.transient[index]
        try await ModelFixture.run(Self.once, script, hello, script) { model in
            let reply = try await model.chat()
            #expect(reply.text == "Hello" && model.text == "Hello" && model.retries.count == 1)
            let error = try await model.failure()
            #expect(error.code == code && !error.hint.isEmpty && model.server.requests.count == 4)
            #expect(error.message.hasPrefix("openai_compat model 'm' at \(model.server.url)/v1/chat/completions: "))
        }
    }

    private static let permanent: [(Script, String)] = [
        (.response(400, #"{"error":{"message":"bad","code":"context_length_exceeded"}}"#), "model_context_length"),
        (
            .response(500, #"{"error":{"message":"the request exceeds the available context size"}}"#),
            "model_context_length"
        ),
        (.response(200, "error: {\"code\":400,\"message\":\"exceeds the context size\"}\n\n"), "model_context_length"),
        (.response(400, #"{"detail":"no"}"#), "model_request_rejected"),
        (.response(400, #"{"error":{"message":"no","code":"content_filter"}}"#), "model_content_filtered"),
        (.response(200, "data: {\"error\":{\"type\":\"invalid_request_error\"}}\n\n"), "model_request_rejected"),
        (.response(401, ""), "model_authentication_failed"),
        (.response(404, "none"), "model_not_found"),
        (.response(307, "", headers: ["Location": "/elsewhere"]), "model_redirected"),
        (.response(429, #"{"error":{"code":"insufficient_quota"}}"#), "model_rate_limited"),
        (.response(429, "", headers: ["Retry-After": "3600"]), "model_rate_limited"),
        (.response(503, "", headers: ["Retry-After": "Fri, 05 Mar 2100 08:49:37 GMT"]), "model_provider_unavailable"),
        ([.head(400), .send(String(repeating: "x", count: 1 << 20))], "model_request_rejected"),
        (.response(200, chunk([:], finish: "content_filter")), "model_content_filtered"),
        (
            .response(200, chunk(["content": .string(String(repeating: "x", count: 193 << 10))])),
            "model_response_too_large"
        ),
        ([.head(200), .send(String(repeating: "x", count: 3 << 20))], "model_response_too_large"),
    ]

    @Test("a failure that a retry cannot fix ends the call at once, with a short message", arguments: permanent.indices)
    func notRetried(index: Int) async throws {
        try await ModelFixture.run(Self.once, Self.permanent[index].0) { model in
            let error = try await model.failure()
            #expect(error.code == Self.permanent[index].1 && error.message.count < 700 && !error.hint.isEmpty)
            #expect(model.server.requests.count == 1)
        }
    }

    @Test("the retry waits as long as the server asks")
    func retryAfter() async throws {
        try await ModelFixture.run(Self.once, .response(429, "", headers: ["Retry-After": "1"]), hello) { model in
            _ = try await model.chat()
            #expect(model.retries == [.seconds(1)])
            #expect(model.server.requests[1].time - model.server.requests[0].time >= .seconds(1))
        }
    }

    @Test("silence is a timeout, which is retried once", arguments: [0, 2])
    func silence(steps: Int) async throws {
        let script: Script = [.head(200), .send(Self.partial)]
        try await ModelFixture.run("primary: {model: m, endpoint: 'URL', timeout: 200ms}", Array(script.prefix(steps)))
        { model in
            let error = try await model.failure()
            #expect(error.code == "model_timeout" && model.retries.count == 1)
        }
    }

    @Test("an answer may take longer than the timeout while it makes progress")
    func progress() async throws {
        let script: Script =
            [.head(200)] + (0..<60).flatMap { _ in [.send(chunk(["content": "x"])), .pause(.milliseconds(100))] }
        try await ModelFixture.run("primary: {model: m, endpoint: 'URL', timeout: 5}", script + [.send(done), .end]) {
            model in
            let reply = try await model.chat()
            #expect(reply.text.count == 60 && model.retries.isEmpty)
        }
    }

    @Test("a server that is down is named as such")
    func refused() async throws {
        let closed = try await LoopbackServer.run([]) { $0.url }
        // The port may be reused on 127.0.0.1, but nothing listens on this address.
        try await ModelFixture.run(Self.once.replacing("URL", with: closed.replacing("127.0.0.1", with: "127.0.0.2"))) {
            model in
            let error = try await model.failure()
            #expect(error.code == "model_connection_refused" && model.retries.count == 1)
        }
    }

    @Test("HTTPS to a plain server is a TLS error")
    func tls() async throws {
        try await LoopbackServer.run([hello]) { plain in
            try await ModelFixture.run(Self.once.replacing("URL", with: plain.url.replacing("http", with: "https"))) {
                model in
                let error = try await model.failure()
                #expect(error.code == "model_tls_failed" && model.retries.isEmpty)
            }
        }
    }

    @Test("the fallback answers after the primary has failed, and both are named if both fail")
    func fallback() async throws {
        let yaml = """
            default:
              candidates: [{model: a, endpoint: 'URL', max_retries: 0}, {source: ollama, model: b, endpoint: 'URL'}]
            """
        let answer: Script = .response(200, #"{"message":{"content":"Hi"},"done":true}"#)
        try await ModelFixture.run(yaml, .response(200, Self.partial), answer, .response(404, #"{"error":"none"}"#)) {
            model in
            let reply = try await model.chat()
            #expect(reply.model == "b" && reply.provider == "ollama" && model.text == "Hi")
            let error = try await model.failure()
            #expect(
                error.code == "model_all_providers_failed" && error.message.contains("'a'")
                    && error.message.contains("'b'"))
        }
    }

    @Test("a key that the server echoes, whole or in part, is in no error and no event")
    func echoedKey() async throws {
        let key = "sk-0123456789/abcdefghij"
        try await withKeyFile(key) { path in
            let yaml = "primary: {model: m, endpoint: 'URL', api_key_file: \(path)}"
            let echo = "bad \(key), \(key.prefix(12))***\u{1B}[2J"
            try await ModelFixture.run(yaml, .response(200, echo), .response(401, echo)) { model in
                let error = try await model.failure()
                #expect(model.server.requests[0].headers["authorization"] == ["Bearer \(key)"])
                #expect(error.message.contains("bad [redacted], [redacted]*** [2J"))
                #expect(!"\(error) \(model.events)".contains("01234"))
            }
        }
    }

    @Test("a missing key fails before any request", arguments: ["api_key_env: MESHNODE_TEST_UNSET", "api_key_file: /"])
    func missingKey(field: String) async throws {
        try await ModelFixture.run("primary: {model: m, endpoint: 'URL', \(field)}", hello) { model in
            let error = try await model.failure()
            #expect(error.code == "model_api_key_missing" && model.server.connections == 0)
        }
    }
}
