import Logging
import MeshAPI
import MeshCore
import MeshModels
import Testing

@testable import MeshEngine
@testable import MeshGateway
@testable import MeshJournal
@testable import MeshProtocols
@testable import MeshStore

/// The routes for served models, and the translation of run events. The process tests cover whole runs.
@Suite(.timeLimit(.minutes(1))) struct OpenAITests {
    /// Its one response has these pieces, and then ends, fails or stays open.
    private final class Engine: ServedModels {
        enum Ending { case finished, lost, open, coldStart, queueFull }

        let calls = AsyncStream.makeStream(of: String.self)
        let ends = AsyncStream.makeStream(of: Void.self)
        private let response: (status: Int, type: String, pieces: [String], ending: Ending)

        init(_ status: Int = 200, _ type: String = "text/event-stream", _ pieces: [String] = [], then ending: Ending) {
            self.response = (status, type, pieces, ending)
        }

        var names: [String] { ["small"] }

        func post(
            _ path: String, body: [UInt8], contentType: String, to model: String,
            read: (ServedResponse) async throws -> Void
        )
            async throws
        {
            self.calls.continuation.yield("\(path) \(String(decoding: body, as: UTF8.self))")
            defer { self.ends.continuation.finish() }
            let (pieces, source) = AsyncThrowingStream.makeStream(of: [UInt8].self)
            defer { source.finish() }
            for piece in self.response.pieces { source.yield(Array(piece.utf8)) }
            switch self.response.ending {
            case .finished: source.finish()
            case .lost: source.finish(throwing: MeshError(.unavailable, "the replica is gone"))
            case .open: break
            case .coldStart: try await Task.sleep(for: .seconds(600))
            case .queueFull: throw MeshError(.overloaded, "the queue is full", retryAfter: .seconds(7))
            }
            try await read(
                ServedResponse(status: self.response.status, contentType: self.response.type) {
                    try await pieces.first { _ in true }
                })
        }

        func serve(_ test: @Sendable (GatewayFixture) async throws -> Void) async throws {
            let mesh = InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha") { _ in nil }
            let engine = MeshEngine.Engine(mesh: mesh, catalog: AgentCatalog([:]), logger: .silent)
            try await GatewayFixture.run(routes: [OpenAIRoutes(engine, served: self)], test)
        }
    }

    private static let body = #"{"model":"small", "unknown": 1.50}"#
    private static let chat = "/v1/chat/completions"

    private static func error(in answer: GatewayFixture.Answer) throws -> JSONValue {
        try #require(try JSON.decode(JSONValue.self, from: answer.body.utf8)["error"])
    }

    @Test("a request and its response pass unchanged", arguments: ["/v1/chat/completions", "/v1/embeddings"])
    func passes(path: String) async throws {
        let engine = Engine(200, "application/json", [#"{"data": "#, "[1.0]}"], then: .finished)
        try await engine.serve { gateway in
            let answer = try await gateway.request("POST", path, body: Array(Self.body.utf8))
            #expect(answer.status == 200 && answer.body == #"{"data": [1.0]}"#)
            #expect(try await gateway.request("GET", "/v1/models").body.contains(#""id":"small""#))
        }
        let call = await engine.calls.stream.first { _ in true }
        #expect(call == "\(path) \(Self.body)")
    }

    @Test("a lost replica ends the stream with an error after the last whole event")
    func lost() async throws {
        let pieces = ["data: 1\n", "\ndata: 2\r\n\r", "\ndata: {\"half"]
        try await Engine(200, "text/event-stream; charset=utf-8", pieces, then: .lost).serve { gateway in
            let body = try await gateway.request("POST", Self.chat, body: Array(Self.body.utf8)).body
            #expect(body.hasPrefix(": connected\n\ndata: 1\n\ndata: 2\r\n\r\ndata: {\"error\":"))
            #expect(body.contains("the replica is gone") && !body.contains("half"))
        }
    }

    @Test("a disconnect stops a generation and a wait for a cold start", arguments: [true, false])
    func disconnect(isStreaming: Bool) async throws {
        let engine = Engine(200, "text/event-stream", ["data: 1\n\n"], then: isStreaming ? .open : .coldStart)
        try await engine.serve { gateway in
            try await RawConnection.open(port: gateway.port) { peer in
                try await peer.say(
                    "POST \(Self.chat) HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer \(GatewayFixture.token)\r\n"
                        + "Content-Length: \(Self.body.utf8.count)\r\n\r\n\(Self.body)")
                _ = await engine.calls.stream.first { _ in true }
                if isStreaming { _ = try await peer.hear(until: "data: 1") }
            }
            for await _ in engine.ends.stream {}
            #expect(!Task.isCancelled)
        }
    }

    @Test("the gateway's errors have OpenAI's shape")
    func errors() async throws {
        try await Engine(then: .queueFull).serve { gateway in
            let full = try await gateway.request("POST", Self.chat, body: Array(Self.body.utf8))
            #expect(full.status == 429 && full.headers["retry-after"] == "7")
            let expected: JSONValue = [
                "message": "the queue is full", "type": "rate_limit_error", "param": .null,
                "code": "rate_limit_exceeded",
            ]
            #expect(try Self.error(in: full) == expected)
            let anonymous = try await gateway.request("GET", "/v1/models", token: nil)
            #expect(try anonymous.status == 401 && Self.error(in: anonymous)["code"] == "invalid_api_key")
            let unknown = try await gateway.request("GET", "/v1/models/smal")
            #expect(unknown.status == 404 && unknown.body.contains("did you mean 'small'?"))
            let broken = try await gateway.request("POST", Self.chat, body: Array("{".utf8))
            #expect(try broken.status == 400 && Self.error(in: broken)["type"] == "invalid_request_error")
        }
    }

    @Test(
        "an engine's errors get OpenAI's shape",
        arguments: [#"{"error":{"code":400,"message":"bad"}}"#, #"{"error":"bad"}"#, "bad"])
    func engineErrors(body: String) async throws {
        try await Engine(400, "application/json", [body], then: .finished).serve { gateway in
            let answer = try await gateway.request("POST", Self.chat, body: Array(Self.body.utf8))
            let error = try Self.error(in: answer)
            #expect(answer.status == 400 && error["message"] == "bad" && error["code"] == "engine_error")
        }
    }

    private static func event(_ kind: RunEvent.Kind, _ data: JSONValue, step: String? = nil, run: String = "r")
        -> RunEvent
    {
        let body = RunEvent.Body(
            run: run, agent: "a", parentRun: nil, parentAgent: nil, attempt: 1, step: step, data: data)
        return RunEvent(kind: kind, cursor: "", body: body)
    }

    @Test("the chunks of children and of concurrent steps are left out, and the output is never missing")
    func oneText() throws {
        var answer = RunAnswer(run: "r", streams: true)
        let events = [
            Self.event(.chunk, "a1", step: "a"), Self.event(.chunk, "b1", step: "b"),
            Self.event(.chunk, "child", step: "a", run: "c"), Self.event(.reset, .null, step: "a", run: "c"),
            Self.event(.chunk, "a2", step: "a"), Self.event(.step, ["ended": "now"], step: "a"),
            Self.event(.chunk, "b2", step: "b"), Self.event(.completed, ["output": "b1b2"]),
        ]
        let sent = try events.compactMap { try answer.add($0) }
        #expect(sent == ["a1", "a2"] && answer.end?.text == "\n\nb1b2")
    }

    @Test("for a caller that needs JSON, a question is an error that names its run, which stays open")
    func question() throws {
        var answer = RunAnswer(run: "r", streams: false)
        answer.asksInProse = false
        let failure = try #require(throws: HTTPFailure.self) {
            try answer.add(Self.event(.inputRequired, ["prompt": "Publish?"]))
        }
        #expect(failure.code == "input_required" && failure.message == "run r needs input: Publish?")
        #expect(!answer.needsCancel)
    }
}
