import MeshAPI
import MeshCore
import MeshModels
import MeshRuns
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(1))) struct MeshProviderTests {
    /// Answers each request with the next outcome. An empty body never ends.
    private final class Engine: ServedModels {
        let outcomes: Mutex<[Result<(Int, String), MeshError>]>

        init(_ outcomes: Result<(Int, String), MeshError>...) { self.outcomes = Mutex(outcomes) }

        var names: [String] { ["small"] }

        func post(
            _ path: String, body: [UInt8], contentType: String, to model: String,
            read: (ServedResponse) async throws -> Void
        )
            async throws
        {
            let json = try JSON.decode(JSONValue.self, from: body)
            #expect(path == "/v1/chat/completions" && model == "small" && json["model"] == "small")
            let (status, text) = try self.outcomes.withLock { $0.removeFirst() }.get()
            let (pieces, continuation) = AsyncStream.makeStream(of: [UInt8].self)
            for byte in text.utf8 { continuation.yield([byte]) }
            if !text.isEmpty { continuation.finish() }
            defer { continuation.finish() }
            try await read(
                ServedResponse(status: status, contentType: "text/event-stream") { await pieces.first { _ in true } })
        }
    }

    private static func chat(_ engine: Engine?, _ fields: String = "provider: mesh") async throws -> String {
        let spec = try ModelFixture.spec("primary: {model: small, \(fields)}")
        let client = ModelClient(connectionsMax: 1, served: engine)
        var outcome: String
        do { outcome = try await client.model(for: spec).chat(ChatRequest(messages: [])) { _ in }.text } catch {
            outcome = (error as? AgentError).map { "\($0.code): \($0.message)" } ?? "\(error)"
        }
        await client.shutdown()
        return outcome
    }

    @Test("a served model answers after a full queue", arguments: ["mesh", "onnx"])
    func answers(provider: String) async throws {
        let engine = Engine(.failure(MeshError(.overloaded, "full")), .success((200, chunk(["content": "Hi"]) + done)))
        #expect(try await Self.chat(engine, "provider: \(provider)") == "Hi")
    }

    @Test("failures name their cause")
    func failures() async throws {
        let once = "provider: mesh, max_retries: 0"
        let unplaced = try await Self.chat(Engine(.failure(MeshError(.unavailable, "no GPU fits"))), once)
        #expect(unplaced == "model_provider_unavailable: mesh model 'small': no GPU fits")
        #expect(try await Self.chat(Engine(.success((400, "over the context size")))).hasPrefix("model_context_length"))
        #expect(try await Self.chat(Engine(.success((200, ""))), once + ", timeout: 50ms").hasPrefix("model_timeout"))
        #expect(try await Self.chat(nil).hasPrefix("model_not_found"))
        #expect(throws: (any Error).self) {
            try ModelFixture.spec("primary: {provider: mesh, model: m, endpoint: 'http://h'}")
        }
    }
}
