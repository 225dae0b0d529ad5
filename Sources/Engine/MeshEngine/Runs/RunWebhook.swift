internal import MeshCore
internal import MeshRuns
internal import MeshStore

/// A URL that gets a run's state when the run ends, and when a question opens or closes. This is a stored format.
public struct RunWebhook: Codable, Equatable, Sendable {
    /// The format of a start's `webhook`, whose body is the run.
    package static let runFormat = "run"
    /// The format for a run that a Slack message has started. Its `url` holds the thread.
    package static let slackFormat = "slack"

    /// Unique within the run.
    public var id: String
    public var url: String
    public var headers: [String: String]
    /// Tells `WebhookDelivery` which body to send.
    public var format: String
    /// In the stored form, the encrypted URL and headers.
    package var encrypted: String?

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

    /// To the actor that delivers it.
    package struct Message: Codable {
        package var run: String
        package var webhook: String
        package var failures: Int
    }
}

// The webhooks are stored beside the record, so that reading a run does not carry their credentials.
extension RunMachine {
    static let webhooksKey = "webhooks"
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
    mutating func notifyWebhooks(formats: [String]? = nil) {
        let webhooks = (try? self.turn.load(Self.webhooksKey, as: [RunWebhook].self)) ?? []
        for webhook in webhooks where formats?.contains(webhook.format) != false { self.notify(webhook) }
    }

    private mutating func notify(_ webhook: RunWebhook) {
        let delivery = RunWebhook.Message(run: self.turn.runID, webhook: webhook.id, failures: 0)
        self.turn.tell(SystemPath.webhook(self.turn.runID, digest(webhook.id)), delivery)
    }
}
