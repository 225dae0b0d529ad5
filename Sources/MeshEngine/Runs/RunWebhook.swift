internal import MeshAPI
internal import MeshCore

/// A URL that gets a run's state when the run ends, and when a question opens or closes. This is a stored format.
public struct RunWebhook: Codable, Equatable, Sendable {
    /// Unique within the run.
    public var id: String
    public var url: String
    public var headers: [String: String]
    /// Tells `WebhookDelivery` which body to send.
    public var format: String
    /// In the stored form, the encrypted URL and headers.
    var encrypted: String?

    private enum CodingKeys: String, CodingKey {
        case id, url, headers, format
        case encrypted = "sealed"
    }

    public init(id: String, url: String, headers: [String: String], format: String) {
        self.id = id
        self.url = url
        self.headers = headers
        self.format = format
    }
}

extension AgentService {
    private static let webhookBytesMax = 16 << 10

    /// Throws if the webhook is malformed, or if this node may not post to its URL. Each delivery checks the URL again.
    public func check(_ webhook: RunWebhook) async throws {
        guard webhook.id.utf8.count <= 256, JSON.encode(webhook).count <= Self.webhookBytesMax else {
            throw MeshError(.invalidArgument, "a webhook has at most 16 KiB, and its id at most 256 bytes")
        }
        guard webhook.headers.values.allSatisfy({ $0.utf8.allSatisfy { (0x20..<0x7F).contains($0) } }) else {
            throw MeshError(.invalidArgument, "a webhook's token and credentials must be printable ASCII")
        }
        do { _ = try await self.settings.webhookAddresses.resolve(webhook.url) } catch let error as AgentError {
            throw MeshError(
                .invalidArgument, error.message,
                hint: error.has(.addressRefused) ? "the nodes can permit it with --push-host" : "")
        }
    }

    /// Replaces the webhook with the same id. If the run has already ended or needs input, it is notified at once.
    public func add(_ webhook: RunWebhook, to id: String) async throws {
        let stored = try await webhook.encrypted(in: self.engine.mesh)
        _ = try await self.changeWebhooks(of: id, .webhooks(put: stored, remove: nil))
    }

    public func removeWebhook(_ webhook: String, from id: String) async throws {
        _ = try await self.changeWebhooks(of: id, .webhooks(put: nil, remove: webhook))
    }

    public func webhooks(of id: String) async throws -> [RunWebhook] { try await self.webhooks(of: id) { _ in true } }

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
        _ = try await self.run(id)
        return try await self.actors.call(SystemPath.run(id), command, as: [RunWebhook].self).answer
    }
}

// The webhooks are stored beside the record, so that reading a run does not carry their credentials.
extension RunMachine {
    private static let webhooksKey = "webhooks"
    private static let webhooksMax = 8

    mutating func changeWebhooks(put: RunWebhook?, remove: String?) throws(MeshError) {
        let before: [RunWebhook] = try self.turn.load(Self.webhooksKey) ?? []
        var webhooks = before.filter { $0.id != remove }
        if let put, !before.contains(put) {
            webhooks = webhooks.filter { $0.id != put.id } + [put]
            guard webhooks.count <= Self.webhooksMax else {
                throw MeshError(
                    .conflict, "a run has at most \(Self.webhooksMax) webhooks", hint: "delete one", accepted: .yes)
            }
            if self.record.open == nil || self.record.open?.questions != nil { self.notify(put) }
        }
        if webhooks != before { self.turn.store(webhooks, as: Self.webhooksKey) }
        self.turn.reply(webhooks)
    }

    /// The messages commit with the change of the run, so no node's death loses them.
    mutating func notifyWebhooks() {
        for webhook in (try? self.turn.load(Self.webhooksKey, as: [RunWebhook].self)) ?? [] { self.notify(webhook) }
    }

    private mutating func notify(_ webhook: RunWebhook) {
        let delivery = WebhookDelivery.Message(run: self.turn.runID, webhook: webhook.id, failures: 0)
        self.turn.tell(SystemPath.webhook(self.turn.runID, digest(webhook.id)), delivery)
    }
}
