internal import MeshAPI
package import MeshCore
internal import MeshEngine
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// What a rewind has removed, as the API shows it.
package struct Rewind: Encodable, Sendable {
    struct Call: Encodable, Sendable {
        var id: String
        var name: String
        var arguments: String
        var run: String?
    }

    var messages = 0
    /// A rewind undoes none of them.
    var calls: [Call] = []
    /// `restored` or `unchanged`.
    var files = "unchanged"

    private enum CodingKeys: String, CodingKey {
        case messages, files
        case calls = "tool_calls"
    }
}

/// Removes what the layer above the engine remembers of a session.
package protocol SessionMemory: Sendable {
    /// What these runs of one agent and session have stored. Without `runs`, what any run of the session has.
    func forget(runs: Set<String>?, ofSession session: String?, at agent: String, user: EndUser?) async throws
    func removeCachedValue(at path: ActorPath) async throws
}

// Memories go before the messages that lead to them, so a repeated call finds all that an interrupted one has left.
extension Sessions {
    struct Scope: Hashable {
        var agent: String
        var session: String?
        var user: String?
    }

    private static let noteTitle =
        "[Later messages of this conversation were removed. These tool calls were made in them, and were not undone:]"
    private static let noteLinesMax = 100

    /// Removes a user's message and all after it.
    ///
    /// - Parameter lastSeen: the id of the message with which the conversation must still end. The session refuses the
    ///   command if it has got an entry since it was read here, so the check holds until the rewind.
    package func rewind(
        _ name: String, of agent: String, before id: String, lastSeen: String? = nil, keepsFiles: Bool = false,
        memory: some SessionMemory
    ) async throws -> Rewind {
        try self.caller.checkMayChange()
        let (path, conversation) = try await self.conversation(name, of: agent)
        if let run = conversation.gate.running.first { throw MeshError.sessionHasOpenRun(run) }
        let place = Place(id: id) ?? Place(exchange: conversation.count, message: 0)
        var exchanges = try await conversation.exchanges(
            in: min(place.exchange, conversation.count)..<conversation.count)
        let shown = exchanges.first.map { self.service.permissions.shown($0, of: agent) } ?? []
        guard let message = shown.first(where: { $0.place == place }) else {
            throw MeshError(
                .notFound, "the session has no message '\(id.prefix(64))'",
                hint: "'meshnode sessions show' lists the ids, such as 3.0, and so does reading the session")
        }
        guard message.chat.role == .user else {
            let asked = shown.last { $0.chat.role == .user && $0.place < place }?.place.id
            throw MeshError(
                .invalidArgument, "message \(id) is not a user's",
                hint: "name the user's message that has led to it" + (asked.map { ", which is \($0)" } ?? ""))
        }
        if let lastSeen { try self.check(exchanges, of: agent, endWith: lastSeen) }
        // A message that has steered a turn stands inside its exchange, and the part before it stays.
        var kept = Exchange(run: exchanges[0].run, messages: exchanges[0].messages.filter { $0.place < place })
        if !kept.messages.contains(where: { $0.chat.role == .user }) { kept.messages = [] }
        kept.isWorkers = exchanges[0].isWorkers
        let files =
            keepsFiles ? nil : try await self.files(before: message, in: exchanges, keeping: !kept.messages.isEmpty)
        let origin = try await self.origin(
            at: path, restoring: files, removing: exchanges, from: place.exchange, of: conversation.gate)
        if !kept.messages.isEmpty { kept.files = exchanges[0].files }
        let releases = Set(exchanges.flatMap(\.blobs)).subtracting(kept.blobs)
        exchanges[0].messages.removeAll { $0.place < place }
        if let note = Self.note(of: exchanges) { kept.messages.append(note) }
        let runs = try await self.runs(
            of: exchanges, in: name, at: agent, since: conversation.gate.history(ofRunsAt: place.exchange))
        // A run that has begun meanwhile may be among them, and must keep its memories.
        try await Conversation(at: path, using: self.actors).gate.checkIsIdle(with: conversation.count)
        try await memory.forget(runs: runs, ofSession: name, at: agent, user: conversation.gate.user)
        try await self.forget(self.descendants(of: Array(runs)), in: memory)
        kept.messages = kept.messages.numbered(in: conversation.count)
        let (entry, body) = try await kept.stored(using: self.actors.forRemoval)
        var change = EntryChange(body: body)
        change.releases = releases.sorted()
        change.opening = kept.opening
        _ = try await self.actors.call(
            path,
            GateActor.Command.rewind(
                from: place.exchange, count: conversation.count, change, snapshot: files, origin: origin),
            entries: kept.messages.isEmpty ? [] : [entry], as: Ignored.self)
        return exchanges.reduce(into: Rewind(files: files == nil ? "unchanged" : "restored")) { rewind, exchange in
            let messages = self.service.permissions.shown(exchange, of: agent)
            rewind.messages += messages.count
            rewind.calls += messages.flatMap { $0.chat.toolCalls ?? [] }.map {
                Rewind.Call(id: $0.id, name: $0.name, arguments: $0.arguments, run: exchange.run)
            }
        }
    }

    private func check(_ exchanges: [Exchange], of agent: String, endWith lastSeen: String) throws(MeshError) {
        guard let seen = Place(id: lastSeen) else {
            throw MeshError(
                .invalidArgument, "'last_seen' is not the id of a message",
                hint: "pass the id of the last message that you have read, such as 3.1")
        }
        let shown = exchanges.flatMap { self.service.permissions.shown($0, of: agent) }
        guard let last = shown.last?.place, last != seen else { return }
        throw MeshError(
            .conflict, "the conversation ends with message \(last.id) and not with \(seen.id), so nothing was removed",
            hint: "read the session again")
    }

    /// The session's files when the message came. Nil if no run has changed them since, or if that run is no longer kept.
    ///
    /// - Parameter keeping: the message has steered the run of the first exchange, whose earlier steps stay.
    private func files(before message: ExchangeMessage, in exchanges: [Exchange], keeping: Bool) async throws
        -> SnapshotHold?
    {
        var later = exchanges[...]
        if keeping, let files = exchanges[0].files, let id = exchanges[0].run, let steering = message.run {
            switch try await SteeredFiles(of: id, files, before: steering, using: self.actors) {
            case .unchanged: later = later.dropFirst()
            case .expired: return nil
            case .restored(let manifest): return SnapshotHold(manifest)
            }
        }
        guard let before = later.lazy.compactMap(\.files).first?.before else { return nil }
        return try await self.actors.manifest(ifKept: before).map(SnapshotHold.init)
    }

    /// Tells the model of the removed calls that were approved or are marked `once`, also those of earlier rewinds.
    static func note(of exchanges: [Exchange]) -> ExchangeMessage? {
        let lines = exchanges.flatMap { exchange in
            exchange.messages.calls.filter { $0.result.mark == .effect }.map {
                $0.call.line(withResult: $0.result.chat.content, isEffect: true)
            } + exchange.messages.flatMap(\.notedEffects)
        }
        guard !lines.isEmpty else { return nil }
        let more = lines.count > Self.noteLinesMax ? ["- and \(lines.count - Self.noteLinesMax) earlier ones"] : []
        let text = ([Self.noteTitle] + EffectRank.select(Self.noteLinesMax, of: lines) + more).joined(separator: "\n")
        return ExchangeMessage(ChatMessage(.user, text), mark: .note)
    }

    /// The runs of these exchanges. One that no exchange names is found by what it has seen.
    private func runs(of exchanges: [Exchange], in session: String, at agent: String, since position: Int) async throws
        -> Set<String>
    {
        let later = try await self.runs(ofSession: session, at: agent).filter { $0.record.history ?? -1 >= position }
        return Set(exchanges.compactMap(\.run) + later.map(\.id))
    }

    /// The runs below these, as far as they are still kept.
    func descendants(of runs: [String]) async throws -> [Scope: Set<String>] {
        var pending = runs
        var descendants = [Scope: Set<String>]()
        while !pending.isEmpty {
            try await forEach(exchange(&pending, with: []), atOnce: 16) {
                try await self.actors.history(of: $0, detail: .none)
            } then: { run in
                guard let run else { return }
                pending += run.steps.values.compactMap(\.start.child)
                guard run.record.parent != nil else { return }
                let scope = Scope(agent: run.agent, session: run.record.session, user: run.record.tags?.user)
                descendants[scope, default: []].insert(run.id)
            }
        }
        return descendants
    }

    /// Other agents remember what they were asked.
    func forget(_ descendants: [Scope: Set<String>], in memory: some SessionMemory) async throws {
        for (scope, ids) in descendants {
            let user = scope.user.map { EndUser($0, owner: self.caller.id) }
            try await memory.forget(runs: ids, ofSession: scope.session, at: scope.agent, user: user)
        }
    }

    /// Sessions of different owners may have the same name.
    func runs(ofSession session: String, at agent: String) async throws -> [(id: String, record: RunRecord)] {
        var runs: [(id: String, record: RunRecord)] = []
        let ids = try await self.service.search.ids(matching: RunFilter(agent: agent, session: session))
        try await forEach(Array(ids), atOnce: 64) { id in
            let record = try await self.service.record(of: id)
            return (id, record)
        } then: { id, record in
            if let record, record.owner == self.caller.id { runs.append((id, record)) }
        }
        return runs
    }
}
