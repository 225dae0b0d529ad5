import MeshAPI
import MeshDocuments
import MeshModels
import MeshRuns
import NIOHTTP1
import Testing

@Suite(.timeLimit(.minutes(1))) struct RouterTests {
    private typealias Script = [LoopbackServer.Step]

    private static let down: Script = .response(500, "down")
    private static let question = ChatRequest(messages: [ChatMessage(.user, "hi")])

    /// Models named a, b and so on, each with its further fields.
    private static func group(_ strategy: String, _ fields: String...) -> String {
        let models = zip("abc", fields).map { "{model: \($0), endpoint: 'URL', max_retries: 0, \($1)}" }
        return "default: {strategy: \(strategy), candidates: [\(models.joined(separator: ", "))]}"
    }

    private static func asked(_ model: ModelFixture) -> String {
        model.server.requests.compactMap { $0.body?["model"]?.string }.joined()
    }

    @Test("cost_optimized asks the cheapest model first, and the reply costs what its model charges")
    func cost() async throws {
        let yaml = Self.group(
            "cost_optimized", "price: {input: 9, output: 9}", "price: {input: 2, output: 4}",
            "price: {input: 0.5, output: 1}")
        let usage = #"data: {"usage":{"prompt_tokens":500000,"completion_tokens":250000}}"# + "\n\n"
        try await ModelFixture.run(yaml, Self.down, .response(200, chunk(["content": "Hi"]) + usage + done)) { model in
            let reply = try await model.chat()
            #expect(Self.asked(model) == "cb" && reply.usage.cost == 2)
        }
    }

    @Test(
        "round_robin takes turns, and quality_first does not",
        arguments: [("round_robin", "abca"), ("quality_first", "aaaa")])
    func turns(strategy: String, expected: String) async throws {
        try await ModelFixture.run(Self.group(strategy, "", "", ""), hello) { model in
            for _ in 0..<4 { _ = try await model.chat() }
            #expect(Self.asked(model) == expected)
        }
    }

    @Test("latency_optimized measures each model, and then prefers the faster")
    func latency() async throws {
        try await ModelFixture.run(Self.group("latency_optimized", "", ""), [.pause(.seconds(3))] + hello, hello) {
            model in
            for _ in 0..<3 { _ = try await model.chat() }
            #expect(Self.asked(model) == "abb")
        }
    }

    @Test("capability_match leaves out the models that lack what a request needs")
    func capabilities() async throws {
        let yaml = Self.group("capability_match", "capabilities: []", "capabilities: [tools]")
        try await ModelFixture.run(yaml, hello) { model in
            _ = try await model.chat()
            _ = try await model.chat(
                ChatRequest(messages: [], tools: [.init(name: "f", description: "", parameters: [:])]))
            let error = try await #require(throws: AgentError.self) {
                try await model.chat(ChatRequest(messages: [], responseSchema: [:]))
            }
            #expect(Self.asked(model) == "ab" && error.code == "model_no_eligible_provider")
        }
    }

    @Test("a role gets its own models, and any other the default ones")
    func roles() async throws {
        let yaml = Self.group("quality_first", "") + "\nroles: {planner: {candidates: [{model: p, endpoint: 'URL'}]}}"
        try await ModelFixture.run(yaml, hello) { model in
            for role in ["planner", "worker"] {
                var request = Self.question
                request.role = role
                _ = try await model.chat(request)
            }
            #expect(Self.asked(model) == "pa")
        }
    }

    @Test("a model without a circuit_breaker is still asked when no other one answers")
    func lastResort() async throws {
        let down = Self.down
        try await ModelFixture.run(Self.group("quality_first", ""), down, down, down, down, hello) { model in
            for _ in 0..<4 { _ = try await model.failure() }
            let reply = try await model.chat()
            #expect(reply.text == "Hello")
        }
    }

    @Test("after three failures in a row a model with a circuit_breaker is skipped, and the error says so")
    func opens() async throws {
        let (down, yaml) = (Self.down, Self.group("quality_first", "circuit_breaker: {failures: 3}"))
        try await ModelFixture.run(yaml, down, down, hello, down) { model in
            for _ in 0..<6 { _ = try? await model.chat() }
            let error = try await model.failure()
            #expect(error.code == "model_circuit_open" && error.message.contains("3 failures"))
            #expect(model.server.requests.count == 6)
        }
    }

    @Test("a refused request does not open the circuit")
    func staysClosed() async throws {
        try await ModelFixture.run(Self.group("quality_first", ""), .response(400, "bad")) { model in
            for _ in 0..<5 {
                let error = try await model.failure()
                #expect(error.code == "model_request_rejected")
            }
        }
    }

    @Test("a rate limit does not open the circuit")
    func rateLimit() async throws {
        try await ModelFixture.run(Self.group("quality_first", ""), .response(429, "slow down")) { model in
            for _ in 0..<5 {
                let error = try await model.failure()
                #expect(error.code == "model_rate_limited")
            }
        }
    }

    @Test("after the cooldown one request is the trial, without retries, and a cancelled trial does not count")
    func trial() async throws {
        let yaml = "primary: {model: a, endpoint: 'URL', max_retries: 1, circuit_breaker: {failures: 1, cooldown: 0}}"
        let (down, silent): (Script, Script) = (Self.down, [.head(200)])
        try await ModelFixture.run(yaml, down, down, down, silent, down, hello, down, hello) { model in
            for _ in 0..<2 { _ = try await model.failure() }
            #expect(model.server.requests.count == 3)
            let trial = Task { try await model.chat() }
            try await LoopbackServer.until { model.server.requests.count == 4 }
            // A call beside the trial has no other model, so it gets one request too.
            _ = try await model.failure()
            #expect(model.server.requests.count == 5)
            trial.cancel()
            _ = await trial.result
            // The second call is retried again, so the circuit has closed.
            for _ in 0..<2 { #expect(try await model.chat().text == "Hello") }
        }
    }

    @Test("a caller's key goes to one host of its provider, is redacted, and opens no circuit")
    func callersKey() async throws {
        let yaml = """
            default:
              candidates:
                - {provider: ollama, model: a, endpoint: 'URL'}
                - {model: b, endpoint: 'URL', api_key_env: MESHNODE_TEST_UNSET, max_retries: 0}
                - {model: c, endpoint: 'http://localhost:1'}
            """
        try await ModelFixture.run(yaml, .response(429, "sk-of-the-caller is over its limit")) { model in
            var request = Self.question
            request.providerKey = try ProviderKey(provider: "openai", secret: "sk-of-the-caller")
            for _ in 0..<4 {
                let error = try await model.failure(request)
                #expect(error.code == "model_rate_limited" && !error.message.contains("caller"))
            }
            #expect(Self.asked(model) == "bbbb" && !"\(request)".contains("caller"))
            #expect(model.server.requests[0].headers["authorization"] == ["Bearer sk-of-the-caller"])

            request.providerKey = try ProviderKey(provider: "anthropic", secret: "x")
            let error = try await model.failure(request)
            #expect(error.code == "model_provider_override_failed")
        }
    }

    @Test("a caller's key does not reach another host through a role")
    func keyInRole() async throws {
        let yaml = """
            primary: {model: a, endpoint: 'http://localhost:1'}
            roles: {planner: {candidates: [{model: b, endpoint: 'URL'}]}}
            """
        try await ModelFixture.run(yaml, hello) { model in
            var request = Self.question
            request.role = "planner"
            request.providerKey = try ProviderKey(provider: "openai", secret: "sk-of-the-caller")
            let error = try await model.failure(request)
            #expect(error.code == "model_provider_override_failed" && model.server.requests.isEmpty)
        }
    }
}
