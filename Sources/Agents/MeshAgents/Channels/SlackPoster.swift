internal import MeshAPI
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshStore
internal import NIOHTTP1

/// Posts a run's messages to a thread, each of them once.
///
/// Slack takes no idempotency key. So each post is recorded before it is sent and carries its id as metadata, and a
/// further try first looks for that id in the thread.
struct SlackPoster: Sendable {
    static let timeout = Duration.seconds(15)
    private static let oneTry = RateLimit(callsMax: 1, milliseconds: 86_400_000)
    /// How far Slack's clock may be behind, in milliseconds.
    private static let skewMax: UInt64 = 300_000

    let thread: SlackThread
    let api: SlackAPI
    let http: OutboundClient
    let actors: ActorClient

    /// `name` is unique among the messages of the run. Returns the message's `ts`.
    @discardableResult
    func post(_ message: SlackMessage, as name: String, of run: RunHistory) async throws -> String {
        let id = digest(run.id, String(run.record.created), name)
        if let since = try await self.recordTry(of: id), let posted = await self.find(id, since: since) {
            return posted
        }
        // A preview would make Slack fetch any address that a model has written.
        var body: JSONObject = [
            "channel": .string(self.thread.channel), "text": .string(message.text), "blocks": .array(message.blocks),
            "unfurl_links": false, "unfurl_media": false,
            "metadata": ["event_type": "meshnode_post", "event_payload": ["id": .string(id)]],
        ]
        body["thread_ts"] = self.thread.root.isEmpty ? nil : .string(self.thread.root)
        do { return try await self.send(body) } catch let failure as SlackAPI.Failure
            where failure.isRefusal && failure.cause.contains("blocks") && message.blocks.first?["type"] == "markdown"
        {
            // Slack makes a block of each heading and table, and takes 50.
            body["blocks"] = nil
            return try await self.send(body)
        }
    }

    private func send(_ body: JSONObject) async throws -> String {
        try await self.api.call("chat.postMessage", .object(body), within: Self.timeout, using: self.http)
            .string(at: "ts")
    }

    /// Nil for the first try. Otherwise the time of that, in milliseconds since 1970.
    private func recordTry(of id: String) async throws -> UInt64? {
        let command = ToolStateActor.Command.admit(call: randomID(), limit: Self.oneTry)
        let left = try await self.actors.call(SystemPath.tool("slack", id), command, as: UInt64.self).answer
        return left == 0 ? nil : wallClock() + left - Self.oneTry.milliseconds
    }

    /// Nil also if Slack does not show the thread, since a repeated answer is better than none.
    private func find(_ id: String, since: UInt64) async -> String? {
        var arguments = [
            "channel": self.thread.channel, "oldest": String((since - Self.skewMax) / 1_000), "limit": "200",
            "include_all_metadata": "true",
        ]
        arguments["ts"] = self.thread.root.isEmpty ? nil : self.thread.root
        let method = self.thread.root.isEmpty ? "conversations.history" : "conversations.replies"
        let answer = try? await self.api.call(.GET, method, arguments, within: Self.timeout, using: self.http)
        return answer?["messages"]?.array?.first { $0["metadata"]?["event_payload"]?["id"]?.string == id }?["ts"]?
            .string
    }
}
