internal import MeshAPI
internal import MeshJournal
internal import MeshPlacement

// Quick tests of a definition's channels, which do not decode the channels.
extension ActorDefinition {
    /// Whether it has a channel of the type `gitea` or `github`.
    package var hasForgeChannel: Bool {
        self.channelDocuments.contains { $0["type"] == "gitea" || $0["type"] == "github" }
    }

    /// Whether one of its Slack channels has `app_token`, `replies` or `senders`.
    package var hasSlackOptions: Bool {
        self.channelDocuments.contains { channel in
            channel["type"] == "slack"
                && ["app_token", "replies", "senders"].contains { channel["config"]?[$0] != nil }
        }
    }

    private var channelDocuments: [JSONValue] {
        let document = self.json ?? .null
        return (document["spec"] ?? document)["channels"]?.array ?? []
    }
}
