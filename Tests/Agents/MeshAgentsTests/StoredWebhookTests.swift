import MeshAPI
import MeshCore
import MeshEngine
import MeshJournal
import MeshStore
import Testing

@testable import MeshServices

@Suite struct StoredWebhookTests {
    @Test("a webhook that is stored in clear text opens without a key")
    func clearText() async throws {
        let stored = #"{"id": "a", "url": "https://example.test/hook", "headers": {"Token": "t"}, "format": "1.0"}"#
        let webhook = try JSON.decode(RunWebhook.self, from: Array(stored.utf8))
        let mesh = InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha") { _ in nil }
        let opened = try await webhook.opened(in: mesh)
        #expect(opened.url == "https://example.test/hook")
        #expect(opened.headers == ["Token": "t"])
    }
}
