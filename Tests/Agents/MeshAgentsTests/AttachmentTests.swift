import MeshAPI
import MeshModels
import MeshRuns
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshKnowledge
@testable import MeshServices
@testable import MeshStore

@Suite(.timeLimit(.minutes(1))) struct AttachmentTests {
    /// Keeps the bytes of each request's files, and refuses those of one name.
    private struct Model: ChatModel {
        let seen = Recorder<[[UInt8]?]>()
        var refused = ""

        func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
            let files = request.messages.flatMap { $0.files ?? [] }
            self.seen.add(files.map(\.bytes))
            if files.contains(where: { $0.name == self.refused && $0.bytes != nil }) {
                throw AgentError(.modelUnsupportedInput, "no images")
            }
            return ChatReply(text: "", toolCalls: [], usage: Usage(), provider: "test", model: "test")
        }
    }

    /// The first ends in the second chunk of their blob.
    private static let photo = [UInt8](repeating: 1, count: (512 << 10) + 7)
    private static let icon: [UInt8] = [2, 3]
    private static let shot: [UInt8] = [4, 5, 6]

    private static var settings: AgentSettings {
        var settings = TestMesh.settings
        settings.chunks = ChunkActor(grace: .zero)
        return settings
    }

    private static func agent(_ model: Model) -> Agent {
        Agent("looker") { run in
            let tool = try await run.step("tool") { step in
                try await StepFindings.recording(step, in: run) {
                    StepFindings.current?.add(ChatFile(name: "shot", mediaType: "image/png", bytes: Self.shot)) ?? ""
                }
            }
            let message = ChatMessage(.user, "look", files: run.files + run.files(ofStep: tool.key))
            run.remember(message)
            let request = ChatRequest(messages: try await run.conversation(lastExchanges: 5) + [message])
            return try await run.step("model") { _ in
                .string(try await FileLoader(model: model, run: run, guardian: nil).chat(request) { _ in }.text)
            }.value
        }
    }

    private static func start(session: String? = nil) -> RunStart {
        var start = RunStart(agent: "looker", input: "look", session: session)
        start.files = [("photo", Self.photo), ("icon", Self.icon)].map {
            ChatFile(name: $0, mediaType: "image/png", bytes: $1)
        }
        return start
    }

    @Test("a session keeps its files after their run is deleted, and no blob outlives both")
    func ownership() async throws {
        let model = Model()
        try await TestMesh.with([Self.agent(model)], settings: Self.settings) { service, mesh async throws in
            let first = try await service.call(Self.start(session: "s")).view
            #expect(first.files?.map(\.step) == [nil, nil, "tool#0"])
            #expect(try await service.files.file(at: 1, ofRun: first.id) == Self.icon)
            try await service.delete(first.id)
            try await eventually { try await mesh.settledActors("blob").count == 2 }
            let second = try await service.finish("looker", session: "s")
            #expect(
                model.seen.all == [[Self.photo, Self.icon, Self.shot], [Self.photo, Self.icon, Self.shot, Self.shot]])
            try await service.delete(second.id)
            try await service.sessions.deleteSession("s", of: "looker")
            try await eventually { try await mesh.settledActors("blob").isEmpty }
        }
    }

    @Test("a replay finds the files of a recorded step", arguments: 0..<6)
    func replay(command: Int) async throws {
        let model = Model()
        let faults = Faults { $0 == command ? .crashAfter : nil }
        try await TestMesh.with([Self.agent(model)], faults: faults) { service, _ async throws in
            #expect(try await service.call(Self.start()).status == .completed)
            #expect(model.seen.all.last == [Self.photo, Self.icon, Self.shot])
        }
    }

    @Test("a model may refuse a tool's file, but not one of the input", arguments: ["shot", "icon"])
    func refusal(name: String) async throws {
        let model = Model(refused: name)
        try await TestMesh.with([Self.agent(model)]) { service, _ async throws in
            let run = try await service.call(Self.start()).view
            #expect(run.error?.code == (name == "icon" ? "model_unsupported_input" : nil))
            #expect(model.seen.all.last == [Self.photo, Self.icon, nil])
        }
    }
}
