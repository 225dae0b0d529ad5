internal import MeshAPI
package import MeshEngine
package import MeshJournal
package import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// Sends what the run of a channel's message cannot send in a step: that it has no answer, and the answer of its retry.
///
/// It is a webhook of the run, so it also hears of a timeout, a cancel, and a run that has never begun.
package struct LateReplies: WebhookSender {
    private let http: OutboundClient

    package init(http: OutboundClient) { self.http = http }

    static func webhook(for origin: JSONValue) -> RunWebhook {
        RunWebhook(id: RunWebhook.replyFormat, url: origin.json, headers: [:], format: RunWebhook.replyFormat)
    }

    /// - Parameter state: the id of the last run whose end was sent.
    package func send(_ run: RunHistory, to webhook: RunWebhook, as service: AgentService, state: inout [UInt8]?)
        async throws
    {
        guard let end = run.end, run.record.lineage?.next == nil, state != Array(run.id.utf8) else { return }
        let isRetry = run.record.lineage?.forkedFrom != nil
        guard end.status != .completed || isRetry else { return }
        let origin = try JSON.decode(JSONValue.self, from: webhook.url.utf8)
        let definition = service.actors.mesh.definition(named: AgentCatalog.key(of: run.agent))
        guard let channel = try definition.map(ChannelInbox.channels)?.channel(of: origin), channel.sendsReplies else {
            throw AgentError(.channelFailed, "\(run.agent) no longer has the channel that takes its reply")
        }
        let code = (end.status == .failed ? end.error : nil)?.code ?? AgentError.canceled.code
        let bodies =
            end.status == .completed
            ? channel.replies(with: run.view.output ?? .null, of: run.id, to: origin)
            : channel.notices(of: code, in: run.id, to: origin)
        for (index, body) in bodies.enumerated() {
            _ = try await channel.deliver(body, key: digest(run.id, "\(index)"), using: self.http)
        }
        state = Array(run.id.utf8)
    }
}
