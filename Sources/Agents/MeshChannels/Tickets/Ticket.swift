internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// One ticket while the poller works on it. Its record is saved before each action that must not happen twice.
final class Ticket {
    let number: Int
    let client: ForgeClient
    /// It acts as the channel's caller.
    let service: AgentService
    let publicURL: String?
    var record: TicketRecord
    private var stored: KeptValue<TicketRecord>

    init(_ number: Int, client: ForgeClient, service: AgentService, publicURL: String?) async throws {
        let path = SystemPath.tool("ticket", client.source.key, String(number))
        let stored = try await KeptValue<TicketRecord>(at: path, using: service.actors)
        self.number = number
        self.client = client
        self.service = service
        self.publicURL = publicURL
        self.record = stored.value ?? TicketRecord()
        self.stored = stored
    }

    var source: TicketSource { self.client.source }
    var name: String { "\(self.source.repository)#\(self.number)" }
    var branch: String { TicketSource.branch(of: self.number) }
    var session: String { self.source.session(of: self.number) }
    var isStored: Bool { self.stored.value != nil }
    /// The `omitsIssue` of a run without the text. That field waits for the version gate.
    var omissionMark: Bool? { self.service.actors.mesh.supports(.currentFormats) ? true : nil }

    func sessionPath() throws -> ActorPath { try self.service.path(ofSession: self.session, agent: self.source.agent) }

    func save() async throws { try await self.stored.save(self.record) }

    func remove() async throws { try await self.stored.remove() }

    /// `time` is in the forge's seconds.
    func noteActivity(at time: Int) { self.record.latest = max(self.record.latest ?? time, time) }

    /// No `Idempotency-Key` has a line feed, so only the channel can start such a run.
    func idempotencyKey(of run: TicketRecord.Run) -> String {
        "\(self.source.forge.kind)\n\(digest(self.name, run.event))"
    }

    /// The id of the run itself, and not that of a retry.
    func id(of run: TicketRecord.Run) -> String {
        scoped(digest(self.source.agent, self.idempotencyKey(of: run)), to: self.service.caller.id)
    }

    /// It also reaches a retry of the run, and does not wait for the end.
    func cancel(_ run: TicketRecord.Run) async throws {
        guard try await self.service.record(of: self.id(of: run)) != nil else { return }
        _ = try await self.service.actors.call(
            SystemPath.run(self.id(of: run)), RunActor.Command.cancel, as: Ignored.self)
    }

    func addNotice(_ text: String, at place: Int) {
        guard !self.record.notices.contains(where: { $0.text == text }) else { return }
        self.record.notices.append(TicketRecord.Notice(text: text, comment: PostedComment(place: place)))
    }
}
