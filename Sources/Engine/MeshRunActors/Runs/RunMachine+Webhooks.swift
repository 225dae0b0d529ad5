internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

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
