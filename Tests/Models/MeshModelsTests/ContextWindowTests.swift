import MeshAPI
import MeshRuns
import Testing

@testable import MeshModels

@Suite struct ContextWindowTests {
    private let now = ContinuousClock.now

    @Test func roomIsTheWindowLessTheAnswer() {
        let window = ContextWindow()
        #expect(window.room(at: self.now) == nil)
        #expect(window.room(configured: 10_000, at: self.now) == 35_000)
        #expect(window.room(configured: 10_000, outputTokens: 2_000, at: self.now) == 28_000)
        #expect(window.room(configured: 10_000, outputTokens: .max, at: self.now) == 17_500)
    }

    @Test func onlyAPlausibleCountCalibrates() {
        var window = ContextWindow()
        window.accept(.init(weight: 40), tokens: 30)
        window.accept(.init(weight: 20_000), tokens: 300)
        window.accept(.init(weight: 4_000, hasMedia: true), tokens: 9_000)
        #expect(window.bytesPerToken == 3.5)
        window.accept(.init(weight: 8_000), tokens: 4_000)
        #expect(window.room(configured: 5_000, at: self.now) == 10_000)
        window.accept(.init(weight: 8_000), tokens: .max)
        #expect(window.bytesPerToken == 1)
    }

    @Test func aRefusalTeachesItsNumberAndItsWeightForAnHour() {
        var window = ContextWindow()
        window.refuse(.init(weight: 50_000), stating: 10_000, at: self.now)
        #expect(window.room(at: self.now) == 35_000)
        window.refuse(.init(weight: 30_000), stating: 10_000, at: self.now)
        #expect(window.room(configured: 99_000, at: self.now + .seconds(3_599)) == 29_999)
        #expect(window.room(at: self.now + .seconds(3_600)) == nil)
    }

    @Test func withoutANumberATenthIsTakenOffUntilMoreIsAccepted() {
        var window = ContextWindow()
        window.accept(.init(weight: 60_000), tokens: 0)
        window.refuse(.init(weight: 50_000), stating: nil, at: self.now)
        window.refuse(.init(weight: 70_000), stating: nil, at: self.now)
        #expect(window.room(at: self.now) == 45_000)
        window.accept(.init(weight: 48_000), tokens: 0)
        #expect(window.room(at: self.now) == 48_000)
    }

    @Test func anOddRefusalDoesNotShrinkTheWindow() {
        var window = ContextWindow()
        window.refuse(.init(weight: 100, outputTokens: 90_000), stating: nil, at: self.now)
        window.refuse(.init(weight: 4_100, hasMedia: true), stating: nil, at: self.now)
        #expect(window.room(at: self.now) == nil)
        window.refuse(.init(weight: 100), stating: 10_000, at: self.now)
        #expect(window.room(at: self.now) == 17_500)
    }

    @Test(arguments: [
        "This model's maximum context length is 8192 tokens. However, your messages resulted in 9000 tokens.",
        "'max_tokens' is too large: 9000. This model's maximum context length is 8192 tokens (9000 > 8192 - 500).",
        #"{"error":{"message":"prompt is too long: 9000 tokens \u003e 8192 maximum"}}"#,
        "input length and max_tokens exceed context limit: 7000 + 4096 > 8192",
        "The input token count (9000) exceeds the maximum number of tokens allowed (8192).",
        #"{"error":{"message":"the request exceeds the available context size","n_prompt_tokens":9000,"n_ctx":8192}}"#,
        "Request too large for gpt-4o on tokens per min (TPM): Limit 8192, Requested 9000.",
        "This request would exceed the rate limit for your organization of 8,192 input tokens per minute.",
    ])
    func theStatedLimitIsFound(body: String) {
        #expect(ServerError(body: Array(body.utf8), key: nil).tokensMax == 8_192)
    }

    @Test func roomIsThatOfTheFirstModelWithinItsLimits() async throws {
        let spec = try ModelFixture.spec(
            """
            primary: {model: a, context_tokens: 10000, max_tokens: 2000}
            fallback: {model: b, context_tokens: 1000}
            roles: {slow: {candidates: [{model: c, limits: {tokens_per_minute: 500}}]}}
            """)
        let client = ModelClient(connectionsMax: 1)
        let model = client.model(for: spec)
        var request = ChatRequest(messages: [])
        #expect(model.room(for: request) == 28_000)
        request.parameters = ["max_tokens": 4_000]
        #expect(model.room(for: request) == 21_000)
        request.role = "slow"
        #expect(model.room(for: request) == 2_000)
        await client.shutdown()
    }

    @Test(arguments: [
        ("provider: openai", true), ("provider: openai_responses", true), ("provider: mesh", true),
        ("provider: openai, parameters: {prompt_cache_key: null}", false), ("provider: anthropic", false),
        ("provider: openai, endpoint: 'http://localhost:1'", false),
    ])
    func theCacheKeyGoesOnlyToKnownServers(fields: String, isSent: Bool) throws {
        let candidate = try ModelFixture.spec("primary: {model: m, \(fields)}").standard.candidates[0]
        var request = ChatRequest(messages: [ChatMessage(.user, "hi")])
        request.cacheKey = "k"
        let key = try ModelCall(request, to: candidate).request().body["prompt_cache_key"]
        #expect(key?.string == (isSent ? "k" : nil))
    }
}
