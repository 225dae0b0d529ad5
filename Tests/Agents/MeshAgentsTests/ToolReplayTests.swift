import MeshAPI
import MeshDocuments
import MeshModels
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

@Suite(.timeLimit(.minutes(1))) struct ToolReplayTests {
    private static let client = ModelClient(connectionsMax: 1)

    @Test("a recorded call replays although its tool's schema has become stricter, and a new one is refused")
    func stricterSchema() async throws {
        let environment = ToolEnvironment(http: Self.client.http, guardian: nil, programsMax: 1)
        let executions = Mutex(0)
        let agent = Agent("reader") { run in
            var tool = try #require(ToolSpec.builtin(named: "datetime_now"))
            let isReplay = executions.withLock { exchange(&$0, with: $0 + 1) } > 0
            if isReplay { tool.parameters = try JSONSchema(["properties": ["offset": ["type": "integer"]]]) }
            let toolbox = Toolbox(only: tool, environment: environment)
            let call = ToolCall(id: "", name: tool.name, arguments: #"{"offset": "start"}"#)
            let old = try await toolbox.result(of: call, key: "old", in: run)
            // The run parks here, and is replayed after the answer.
            _ = try await run.ask("Go on?", key: "pause")
            let new = try await toolbox.result(of: call, key: "new", in: run)
            return [.bool(old.hasPrefix("Error")), .bool(new.hasPrefix("Error"))]
        }
        try await TestMesh.with([agent]) { service, _ async throws in
            let id = try await service.start("reader")
            try await eventually { try await service.record(of: id)?.open?.isParked == true }
            _ = try await service.questions.resume(id, with: Answer(true))
            #expect(try await service.end(of: id).view.output == [false, true])
        }
    }
}
