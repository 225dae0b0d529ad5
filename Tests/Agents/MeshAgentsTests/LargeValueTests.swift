import Foundation
import MeshAPI
import MeshCore
import MeshModels
import MeshRuns
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices
@testable import MeshStore

struct LargeValueTests {
    private static let large = String(repeating: "x", count: AgentLimits.inlineBytesMax + 1)

    private static var settings: AgentSettings {
        var settings = TestMesh.settings
        settings.chunks = ChunkActor(grace: .zero)
        return settings
    }

    private static let child = Agent("child") { run in
        _ = try await run.step("speak") {
            $0.chunk(run.input.text + "!")
            return true
        }
        return .string(run.input.text + "!")
    }

    private static let parent = Agent("parent") { run in
        let doubled = try await run.step("double") { _ in run.input.text + run.input.text }.value
        return [try await run.call("child", .string(doubled))]
    }

    @Test("large inputs, results, texts and outputs survive a crash at any command", arguments: 0..<10)
    func crashes(command: Int) async throws {
        let faults = Faults { $0 == command ? .crashAfter : nil }
        try await TestMesh.with([Self.parent, Self.child], settings: Self.settings, faults: faults) {
            service, mesh async throws in
            let run = try await service.finish("parent", .string(Self.large))
            let isIntact = run.input == .string(Self.large) && run.output == [.string(Self.large + Self.large + "!")]
            #expect(isIntact)
            let owners = mesh.memory.contents.actors.filter { $0.key.segments[1] == "run" }
            #expect(owners.values.map(\.byteCount).max() ?? .max < 8 << 10)
        }
    }

    @Test("a parent keeps its child's output after the child is deleted, and no blob outlives its run")
    func ownership() async throws {
        try await TestMesh.with([Self.parent, Self.child], settings: Self.settings) { service, mesh async throws in
            let run = try await service.finish("parent", .string(Self.large))
            let text = try await service.allEvents(of: run.id).texts["child speak#0"]
            #expect(text?.utf8.count == 2 * Self.large.utf8.count + 1)
            let call = try #require(run.steps.last)
            try await service.delete(#require(call.child))
            try await eventually { try await mesh.settledActors("blob").count == 4 }
            #expect(try await service.run(run.id).outcome(of: call.key).result?.string?.utf8.count == text?.utf8.count)
            try await service.delete(run.id)
            try await eventually { try await mesh.settledActors("blob").isEmpty }
        }
    }

    @Test("only a completed run changes its session's files, and they go with the session")
    func files() async throws {
        let agent = Agent("a") { run in
            let data = run.input == "delete" ? nil : Data(run.input.text.utf8)
            let attempt = try #require(run.host as? Attempt)
            let changes = try await attempt.prepareFiles([
                "note": FileWrite(data: data), "large": FileWrite(data: Data(Self.large.utf8)),
            ])
            attempt.keep(changes)
            run.remember(ChatMessage(.user, run.input.text))
            guard run.input != "fail" else { throw AgentError("failed", "as asked") }
            return .null
        }
        try await TestMesh.with([agent], settings: Self.settings) { service, mesh async throws in
            _ = try await service.finish("a", "first", session: "ann")
            _ = try await service.finish("a", "shared")
            _ = try await mesh.settledActors("files")
            func files(_ session: String?) async throws -> FileService {
                let scope = FileScope(agent: "a", session: session, run: nil, isShared: nil)
                return try await FileService(scope, for: service, in: FileService.Storage(service.engine))
            }
            func paths() async throws -> [String] {
                try await files("ann").list(prefix: "", from: "", limit: 10).files.map(\.path)
            }
            #expect(try await files(nil).piece(0, of: files(nil).read("note")) == Array("shared".utf8))
            #expect(try await files("ann").piece(0, of: files("ann").read("note")) == Array("first".utf8))
            _ = try await service.finish("a", "delete", session: "ann")
            #expect(try await paths() == ["large"])
            try await service.sessions.deleteSession("ann", of: "a")
            try await files(nil).clear()
            try await eventually { try await mesh.settledActors("blob").isEmpty }
            #expect(try await service.finish("a", "fail", session: "ann").status == .failed)
            #expect(try await paths().isEmpty)
        }
    }
}
