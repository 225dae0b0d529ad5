internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// The session that a Slack message belongs to: that of its thread, or that of a whole direct conversation.
struct SlackSession {
    private static let threadMemory: UInt64 = 7 * 86_400_000

    private(set) var name: String
    /// Where the answer goes.
    private(set) var thread: SlackThread
    private(set) var isDirect = false
    private var gate: GateActor.Record
    /// Says that the app has been addressed in the thread. A first run that has failed leaves no conversation.
    private let mark: ActorPath
    private let actors: ActorClient

    var openRun: String? { self.gate.running.first }

    /// Nil if the message is a reply in a thread in which the app has not been addressed.
    init?(of message: SlackEvent.Message, in inbox: ChannelInbox) async throws {
        let service = inbox.service
        func gate(of session: String) async throws -> GateActor.Record {
            try await service.sessionQueue.gate(at: service.path(ofSession: session, agent: inbox.agent))
        }
        self.name = message.thread.session
        self.thread = message.thread
        self.mark = SystemPath.tool("slack", digest(inbox.agent, message.thread.session))
        self.actors = service.actors
        self.gate = try await gate(of: message.thread.session)
        guard message.isDirect else {
            if !message.isAddressed, try await !self.isFollowed() { return nil }
            return
        }
        // A thread of a direct conversation that has a session of its own keeps it.
        if message.isReply, self.gate.isListed { return }
        if message.isReply, try await self.isFollowed() { return }
        self.isDirect = true
        self.name = message.thread.directSession
        self.gate = try await gate(of: message.thread.directSession)
        if !message.isReply { self.thread.root = "" }
    }

    /// Later replies in the thread then need no mention.
    func follow() async throws {
        guard !self.isDirect, self.gate.conversation.count == 0 else { return }
        let write = ToolStateActor.Command.write(true, milliseconds: Self.threadMemory)
        _ = try await self.actors.call(self.mark, write, as: Ignored.self)
    }

    private func isFollowed() async throws -> Bool {
        if self.gate.conversation.count + self.gate.running.count > 0 { return true }
        return try await self.actors.call(self.mark, ToolStateActor.Command.read, as: Bool?.self).answer == true
    }
}
