internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshSandbox
internal import MeshStore

/// The commits that the agent has pushed for a ticket. They are deleted with the ticket's session.
///
/// If two pushes save at once, the commits of one may be forgotten. They then count as a colleague's, so nothing is lost.
struct TicketCommits: OwnCommitStore {
    private static let lifetime = Duration.seconds(365 * 86_400)

    let session: ActorPath
    let actors: ActorClient

    private var path: ActorPath { SystemPath.tool("commits", digest(self.session.description)) }

    func load() async throws -> [OwnCommit] { try await self.call(.read, as: [OwnCommit]?.self) ?? [] }

    func save(_ commits: [OwnCommit]) async throws {
        let write = ToolStateActor.Command.write(
            JSONValue(encoding: commits), milliseconds: Self.lifetime.wholeMilliseconds,
            session: SessionTrace(of: self.session))
        _ = try await self.call(write, as: Bool.self)
    }

    private func call<Answer: Decodable & Sendable>(_ command: ToolStateActor.Command, as type: Answer.Type)
        async throws
        -> Answer
    {
        do { return try await self.actors.call(self.path, command, as: type).answer } catch {
            throw AgentError(wrapping: error)
        }
    }
}
