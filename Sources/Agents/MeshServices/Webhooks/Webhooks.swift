internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Manages the URLs to which a run is posted.
package struct Webhooks: CallerService {
    package let service: AgentService

    private static let webhookBytesMax = 16 << 10
    /// Keeps the signing secret among the headers, which are stored encrypted. It is never sent.
    static let secretKey = ":secret"

    /// The stored form of a start's `webhook`.
    package func webhook(to url: String, secret: String) async throws -> RunWebhook {
        let headers = ["Content-Type": "application/json", Self.secretKey: secret]
        let webhook = RunWebhook(id: digest("run", url), url: url, headers: headers, format: RunWebhook.runFormat)
        try await self.check(webhook)
        return try await webhook.encrypted(in: self.engine.mesh)
    }

    /// Throws if the webhook is malformed, or if this node may not post to its URL. Each delivery checks the URL again.
    package func check(_ webhook: RunWebhook) async throws {
        guard webhook.id.utf8.count <= 256, JSON.encode(webhook).count <= Self.webhookBytesMax else {
            throw MeshError(.invalidArgument, "a webhook has at most 16 KiB, and its id at most 256 bytes")
        }
        guard webhook.headers.values.allSatisfy({ $0.utf8.allSatisfy { (0x20..<0x7F).contains($0) } }) else {
            throw MeshError(.invalidArgument, "a webhook's token and credentials must be printable ASCII")
        }
        do { _ = try await AddressGuard(allowing: self.service.settings.pushHosts).resolve(webhook.url) } catch let
            error as AgentError
        {
            throw MeshError(
                .invalidArgument, error.message,
                hint: error.has(.addressRefused) ? "the nodes can permit it with --push-host" : "")
        }
    }

    /// Replaces the webhook with the same id. If the run has already ended or needs input, it is notified at once.
    package func add(_ webhook: RunWebhook, to id: String) async throws {
        let stored = try await webhook.encrypted(in: self.engine.mesh)
        _ = try await self.changeWebhooks(of: id, .webhooks(put: stored, remove: nil))
    }

    package func removeWebhook(_ webhook: String, from id: String) async throws {
        _ = try await self.changeWebhooks(of: id, .webhooks(put: nil, remove: webhook))
    }

    package func webhooks(of id: String) async throws -> [RunWebhook] { try await self.webhooks(of: id) { _ in true } }

    func webhooks(of id: String, where isWanted: (_ id: String) -> Bool) async throws -> [RunWebhook] {
        var opened: [RunWebhook] = []
        for stored in try await self.changeWebhooks(of: id, .webhooks(put: nil, remove: nil)) where isWanted(stored.id)
        {
            opened.append(try await stored.opened(in: self.engine.mesh))
        }
        return opened
    }

    private func changeWebhooks(of id: String, _ command: RunActor.Command) async throws -> [RunWebhook] {
        try self.caller.checkMayChange()
        _ = try await self.service.run(id)
        return try await self.actors.call(SystemPath.run(id), command, as: [RunWebhook].self).answer
    }
}
