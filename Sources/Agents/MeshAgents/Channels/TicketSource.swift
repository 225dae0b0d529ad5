internal import MeshAPI
package import MeshCore
internal import MeshEngine
package import MeshJournal
internal import MeshModels
package import MeshPlacement
internal import MeshRuns
internal import MeshSandbox
package import MeshStore

/// One repository whose issues an agent gets.
package struct TicketSource: LeasedChannel {
    package static let handover = Duration.zero

    package let agent: String
    /// `OWNER/NAME`, in lower case.
    package let repository: String
    package let forge: ForgeSettings
    /// It owns the runs and the sessions.
    package let caller: Caller
    /// All repositories of the agent's channels.
    private let siblings: [String]
    /// A changed channel gets a new task.
    private let revision: String

    package static func all(in definition: ActorDefinition) -> [TicketSource] {
        guard definition.hasForgeChannel, let channels = try? ChannelInbox.channels(of: definition) else { return [] }
        let document = definition.json ?? .null
        let revision = digest((document["spec"] ?? document)["channels"]?.json ?? "", definition.namespace ?? "")
        let siblings = channels.flatMap { $0.forge?.repositories ?? [] }
        return channels.flatMap { channel -> [TicketSource] in
            guard let forge = channel.forge else { return [] }
            return forge.repositories.map {
                TicketSource(
                    agent: ActorDefinition.name(inKey: definition.name), repository: $0, forge: forge,
                    caller: channel.caller, siblings: siblings, revision: revision)
            }
        }
    }

    /// Names what the mesh stores about the repository. It omits the forge's address, which may change.
    package var key: String { digest(self.agent, self.caller.id ?? "", self.forge.kind.rawValue, self.repository) }

    package var path: ActorPath { SystemPath.tool("repository", self.key) }
    package var current: TicketSource { self }

    package func conflict(with earlier: TicketSource) -> ChannelTrouble? {
        guard self.agent == earlier.agent, self.repository == earlier.repository, self.forge.kind == earlier.forge.kind
        else { return nil }
        return ChannelTrouble(
            text:
                "two \(self.forge.kind) channels of \(self.agent) name \(self.repository), and only the first polls it",
            fix: "remove it from one of them, or give the second channel to another agent")
    }

    package static func == (left: TicketSource, right: TicketSource) -> Bool {
        (left.agent, left.repository, left.forge.kind, left.revision)
            == (right.agent, right.repository, right.forge.kind, right.revision)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(self.agent + self.repository) }

    /// No owner's name has a tilde, so two repositories never share a session.
    package func session(of number: Int) -> String {
        "\(self.forge.kind)_\(self.repository.replacing("/", with: "~"))_\(number)"
    }

    package static func branch(of number: Int) -> String { "agent/issue-\(number)" }

    package var cloneURL: String { "\(self.forge.site)/\(self.repository).git" }

    /// The base with which a ticket's workspace begins, or nil for the agent's default.
    package func base(among bases: Set<String>) -> String? {
        func name(_ repository: String) -> String { String(repository.drop { $0 != "/" }.dropFirst()) }
        let isUnique = self.siblings.count { name($0) == name(self.repository) } == 1
        let names = [self.repository.replacing("/", with: ".")] + (isUnique ? [name(self.repository)] : [])
        let found = names.compactMap { name in bases.sorted().first { $0.lowercased() == name } }.first
        // The default base may have the code of another repository.
        return found ?? (self.siblings.count > 1 ? AgentBases.noBase : nil)
    }

    /// From now on, the rule `{ticket: true}` opens the repository for the runs of the ticket's session.
    package func bindSession(of number: Int, using actors: ActorClient) async throws {
        var stored = try await self.binding(of: number, using: actors)
        try await stored.save(TicketBinding(source: self.key, number: number))
    }

    package func unbindSession(of number: Int, using actors: ActorClient) async throws {
        var stored = try await self.binding(of: number, using: actors)
        try await stored.remove()
    }

    private func binding(of number: Int, using actors: ActorClient) async throws -> KeptValue<TicketBinding> {
        let path = try SessionPath.path(ofSession: self.session(of: number), agent: self.agent, owner: self.caller.id)
        return try await TicketBinding.stored(forSessionAt: path, using: actors)
    }
}
