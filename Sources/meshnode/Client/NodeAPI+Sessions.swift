internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshSupport

extension NodeAPI {
    /// Warns if a command names a channel's session without its owner, and so gets another session of that name.
    ///
    /// It reports no error, since the command itself meets the same cause.
    func warnOfChannel(session: String?, of agent: String?, owner: String?) async {
        struct Answer: Decodable {
            var session: ChannelSession?

            private enum CodingKeys: String, CodingKey { case session = "channel_session" }
        }
        guard let session, let agent, owner == nil else { return }
        let path = "/v1/agents/\(percentEncoded(agent))" + query(["session": session])
        guard let found = try? await self.decoded(Answer.self, path).value.session else { return }
        let channel = "the \(found.type) channel of \(agent)"
        let consequence = "this command uses your own session of that name, with another conversation and other files"
        let text =
            found.owner.map {
                "\(channel) has a session '\(session)'; \(consequence); an admin adds --owner '\($0)' to use the channel's"
            }
            ?? "\(channel) may have a session '\(session)'; \(consequence); only an admin can continue the channel's, with --owner"
        warn(printable(text))
    }
}

extension DataDirectoryCommand {
    func warnOfChannel(session: String?, of agent: String?, owner: String?) async throws {
        try await self.withNode { await $0.warnOfChannel(session: session, of: agent, owner: owner) }
    }
}
