import Foundation
import MeshAPI
import MeshDocuments
import MeshModels
import MeshRuns
import Synchronization
import Testing

/// A model whose server is a `LoopbackServer`, and the events that it has emitted.
final class ModelFixture: Sendable {
    let server: LoopbackServer
    private let model: any ChatModel
    private let emitted = Mutex<[ChatEvent]>([])

    private init(server: LoopbackServer, model: any ChatModel) {
        self.server = server
        self.model = model
    }

    /// `URL` in the YAML of `spec.model` stands for the server.
    static func run(
        _ yaml: String = "primary: {model: m, endpoint: 'URL'}", _ scripts: [LoopbackServer.Step]...,
        body: (ModelFixture) async throws -> Void
    ) async throws {
        try await LoopbackServer.run(scripts) { server in
            let spec = try Self.spec(yaml.replacing("URL", with: server.url))
            let client = ModelClient(connectionsMax: 1000)
            var failure: (any Error)?
            do { try await body(ModelFixture(server: server, model: client.model(for: spec))) } catch {
                failure = error
            }
            await client.shutdown()
            if let failure { throw failure }
        }
    }

    static func spec(_ yaml: String) throws -> ModelSpec {
        try DocumentParser.parse(Array(yaml.utf8))[0].document.decode(ModelSpec.self)
    }

    var events: [ChatEvent] { self.emitted.withLock { $0 } }
    var retries: [Duration] { self.events.compactMap { if case .retry(_, let wait) = $0 { wait } else { nil } } }

    /// What a reader that obeys `.retry` and `.reset` has.
    var text: String {
        self.events.reduce("") { text, event in
            switch event {
            case .text(let piece): text + piece
            case .reasoning: text
            case .retry, .reset: ""
            }
        }
    }

    var reasoning: String { self.events.reduce("") { if case .reasoning(let text) = $1 { $0 + text } else { $0 } } }

    func chat(_ request: ChatRequest = ChatRequest(messages: [ChatMessage(.user, "hi")])) async throws -> ChatReply {
        try await self.model.chat(request) { event in self.emitted.withLock { $0.append(event) } }
    }

    func failure(_ request: ChatRequest = ChatRequest(messages: [ChatMessage(.user, "hi")])) async throws -> AgentError
    {
        try await #require(throws: AgentError.self) { try await self.chat(request) }
    }
}

/// One server-sent event with a delta of the first choice.
func chunk(_ delta: JSONValue, finish: JSONValue = .null) -> String {
    "data: \((["choices": [["index": 0, "delta": delta, "finish_reason": finish]]] as JSONValue).json)\n\n"
}

let done = chunk([:], finish: "stop") + "data: [DONE]\n\n"
let hello: [LoopbackServer.Step] = .response(200, chunk(["content": "Hello"]) + done)

func withKeyFile(_ key: String, _ body: (String) async throws -> Void) async throws {
    let path = FileManager.default.temporaryDirectory.path + "/key-\(UUID())"
    try key.write(toFile: path, atomically: true, encoding: .utf8)
    defer { try? FileManager.default.removeItem(atPath: path) }
    try await body(path)
}
