internal import MeshAPI
internal import MeshModels
internal import MeshRuns
internal import NIOHTTP1
internal import Synchronization

/// Looks up the senders of one agent's Slack channel. The node keeps recent answers, since Slack limits `users.info`.
struct SlackDirectory {
    private struct Entry {
        /// Nil if the app lacks the scope.
        let member: SlackMember?
        let expiry: ContinuousClock.Instant
    }

    /// Slack repeats an event that is not acknowledged within three seconds.
    private static let timeout = Duration.milliseconds(1_500)
    private static let entriesMax = 1_024
    private static let memberLifetime = Duration.seconds(300)
    /// An app keeps its token when it gets another scope.
    private static let missingScopeLifetime = Duration.seconds(60)
    private static let entries = Mutex<[String: Entry]>([:])

    let agent: String
    let api: SlackAPI
    let http: OutboundClient

    /// A failure must not cost the message, so it leaves only the id.
    func member(_ id: String) async -> SlackMember {
        guard let token = try? await self.api.token.resolve() else { return SlackMember(id: id) }
        let appKey = digest(self.agent, self.api.url.url, token.revealSecret())
        let memberKey = digest(appKey, id)
        if let known = Self.entry(for: memberKey) ?? Self.entry(for: appKey) {
            return known.member ?? SlackMember(id: id)
        }
        do {
            let answer = try await self.api.call(
                .GET, "users.info", ["user": id], within: Self.timeout, using: self.http)
            let member = SlackMember(id: id, profile: answer["user"] ?? .null)
            Self.keep(Entry(member: member, expiry: .now + Self.memberLifetime), for: memberKey)
            return member
        } catch {
            if (error as? SlackAPI.Failure)?.cause == "missing_scope" {
                Self.keep(Entry(member: nil, expiry: .now + Self.missingScopeLifetime), for: appKey)
            }
            return SlackMember(id: id)
        }
    }

    private static func entry(for key: String) -> Entry? {
        self.entries.withLock { $0[key] }.flatMap { $0.expiry > .now ? $0 : nil }
    }

    private static func keep(_ entry: Entry, for key: String) {
        let now = ContinuousClock.now
        self.entries.withLock { entries in
            entries = entries.filter { $0.value.expiry > now }
            if entries.count >= Self.entriesMax, let first = entries.min(by: { $0.value.expiry < $1.value.expiry }) {
                entries[first.key] = nil
            }
            entries[key] = entry
        }
    }
}
