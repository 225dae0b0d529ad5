internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// A session, as the API shows it.
package struct SessionView: Codable, Sendable {
    package var agent: String
    package var session: String
    @Nullable package var title: String?
    /// The end user that it belongs to.
    package var user: String?
    package var messages: [SessionMessage]
    /// The run that holds the session, and those that wait for it.
    @Nullable package var running: String?
    package var waiting: [String]
    /// The value of `after` for the following messages; nil if these are the last.
    @Nullable package var next: String?
}

/// A message of a session, as the API shows it: the fields of a chat message, and its own beside them.
package struct SessionMessage: Codable, Sendable {
    package var chat: ChatMessage
    /// Its place in the session, which a rewind can name.
    package var id: String?
    package var run: String?
    /// RFC 3339.
    var time: String?

    private enum CodingKeys: String, CodingKey { case id, run, time }

    fileprivate init(_ message: ExchangeMessage, of exchange: Exchange) {
        self.chat = message.chat
        self.id = message.place.id
        self.run = message.run ?? exchange.run
        self.time = message.time.map(wallTime)
    }

    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        self.chat = try ChatMessage(from: decoder)
        self.id = try fields.decodeIfPresent(String.self, forKey: .id)
        self.run = try fields.decodeIfPresent(String.self, forKey: .run)
        self.time = try fields.decodeIfPresent(String.self, forKey: .time)
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encodeIfPresent(self.id, forKey: .id)
        try fields.encodeIfPresent(self.run, forKey: .run)
        try fields.encodeIfPresent(self.time, forKey: .time)
        try self.chat.encode(to: encoder)
    }
}

/// Shows, lists, renames, rewinds and deletes sessions.
package struct Sessions: CallerService {
    package let service: AgentService

    private static let pageBytesMax = 4 << 20
    private static let titleLengthMax = 200

    /// A session outlives its agent's definition.
    package func session(_ name: String, of agent: String, after cursor: String? = nil) async throws -> SessionView {
        guard let first = Int(cursor ?? "0"), first >= 0 else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the previous page")
        }
        let (path, conversation) = try await self.conversation(name, of: agent)
        let gate = conversation.gate
        let count = conversation.count
        let page = try await conversation.entries(in: min(first, count)..<count, bytesMax: Self.pageBytesMax)
        var messages: [SessionMessage] = []
        for entry in page.entries {
            let exchange = try await conversation.load(entry)
            messages += self.service.permissions.shown(exchange, of: agent).map { SessionMessage($0, of: exchange) }
        }
        let waiting =
            gate.pages == nil ? gate.waiting : try await self.actors.call(path, GateActor.Command.readQueue).answer
        return SessionView(
            agent: agent, session: name, title: try await self.title(gate.title, of: conversation),
            user: gate.user?.name,
            messages: messages, running: gate.running.first, waiting: waiting,
            next: page.end < count ? String(page.end) : nil)
    }

    /// Nil restores the default title. Returns the title that the session then has.
    package func rename(_ name: String, of agent: String, to title: String?) async throws -> String? {
        try self.caller.checkMayChange()
        if let title, title.allSatisfy(\.isWhitespace) || title.unicodeScalars.count > Self.titleLengthMax {
            throw MeshError(
                .invalidArgument, "'title' has 1 to \(Self.titleLengthMax) characters",
                hint: "send null for the default title")
        }
        let (path, conversation) = try await self.conversation(name, of: agent)
        _ = try await self.actors.call(path, GateActor.Command.rename(title: title), as: Ignored.self)
        return try await self.title(title, of: conversation)
    }

    /// The stored default title is optional. Without one, the first message is the title.
    private func title(_ given: String?, of conversation: Conversation) async throws -> String? {
        if let title = given ?? conversation.gate.opening { return title }
        guard let first = try await conversation.entries(in: 0..<conversation.count, bytesMax: 16).entries.first else {
            return nil
        }
        return try await conversation.load(first, withWork: false).opening
    }

    func conversation(_ name: String, of agent: String) async throws -> (path: ActorPath, Conversation) {
        let path = try self.service.path(ofSession: name, agent: agent)
        let gate = try await self.settledSession(at: path)
        if gate.conversation.count == 0, gate.running.isEmpty,
            try await FileTable.read(at: path, using: self.actors).snapshot == nil
        {
            throw Self.noSession(name, agent)
        }
        return (path, Conversation(at: path, gate: gate, using: self.actors))
    }

    /// Forgets the conversation, the files and the episodes. Its runs stay until they expire.
    package func deleteSession(_ name: String, of agent: String) async throws {
        try self.caller.checkMayChange()
        guard try await self.clearSession(at: self.service.path(ofSession: name, agent: agent)) else {
            throw Self.noSession(name, agent)
        }
    }

    /// Returns false if there was no such session.
    func clearSession(at path: ActorPath) async throws -> Bool {
        let gate = try await self.settledSession(at: path)
        // The session would remove its episodes too, but only after this call has returned.
        if gate.hasEpisodes == true, gate.running.isEmpty, let session = SessionPath(path) {
            for log in session.sharedEpisodes(of: gate.user) + [SystemPath.episodes(ofSession: path)] {
                try await self.actors.forget("session", session.name, inLog: log)
            }
        }
        if gate.conversation.count == 0, gate.running.isEmpty, gate.hasEpisodes != true {
            guard try await self.hasFiles(at: path) || gate.user != nil else { return false }
        }
        _ = try await self.actors.call(path, GateActor.Command.clear, as: Ignored.self)
        return true
    }

    /// A run ends a moment before its session hears of it. A caller that has seen the end must find the exchange.
    func settledSession(at path: ActorPath) async throws -> GateActor.Record {
        var backoff = PollBackoff(for: .seconds(5))
        while true {
            let gate = try await self.actors.call(path, GateActor.Command.read(from: nil), as: GateActor.Record.self)
                .answer
            guard let id = gate.running.first else { return gate }
            let run = try await self.actors.call(
                SystemPath.run(id), RunActor.Command.read(from: nil), as: RunRecord?.self)
            guard run.answer?.open == nil, try await backoff.wait() else { return gate }
        }
    }

    static func noSession(_ name: String, _ agent: String) -> MeshError {
        MeshError(
            .notFound, "the agent '\(agent)' has no session '\(name)'",
            hint: "check both names with 'meshnode sessions list', and name the owner of another key's session; "
                + "a session begins with its first run")
    }

    /// The end user that one of the caller's sessions belongs to.
    package func user(ofSession name: String, of agent: String) async throws -> String? {
        try await self.service.sessionQueue.gate(at: self.service.path(ofSession: name, agent: agent)).user?.name
    }

    func hasFiles(at owner: ActorPath) async throws -> Bool {
        try await !FileTable.read(at: owner, using: self.actors).isEmpty
    }
}
