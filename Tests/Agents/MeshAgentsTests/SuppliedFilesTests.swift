import MeshAgents
import MeshModels
import MeshRuns
import Testing

@Suite struct SuppliedFilesTests {
    @Test("a supplied conversation keeps its last files, up to 32 MiB")
    func lastFiles() {
        let messages = ["a", "b", "c"].map { name in
            var file = ChatFile(name: name, mediaType: "image/png", bytes: [1])
            file.size = 12 << 20
            return ChatMessage(.user, "look", files: [file])
        }
        #expect(SuppliedConversation(messages).files.map(\.name) == ["b", "c"])
    }
}
