internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// One value that all nodes share: the recent calls under a rate limit, an entry of `cache_store`, or a `KeptValue`.
/// Only the last never expires.
struct ToolStateActor: CommandActor {
    /// The stored form of a `KeptValue`.
    struct Revised: Codable, Sendable {
        var revision: String
        var value: JSONValue

        private enum CodingKeys: String, CodingKey { case revision, value }
    }

    enum Command: Codable, Sendable {
        /// Answers 0 if the call may go ahead, and otherwise the milliseconds until one may. A repeat counts once.
        case admit(call: String, limit: RateLimit)
        case read
        /// `user` is the key of the end user that the value belongs to. It goes with its `session` too.
        case write(
            JSONValue, milliseconds: UInt64, user: String? = nil, isErasure: Bool? = nil, session: SessionTrace? = nil)
        /// Answers false, and changes nothing, if the value has another revision.
        case replace(revision: String?, with: Revised)
        /// Like `replace`, but it removes the value.
        case discard(revision: String)
        case remove
        case expire
    }

    private static let valueKey = "value"
    private static let endKey = "end"
    private static let userKey = "user"
    private static let sessionKey = "session"

    func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    func demand(of command: Command) -> MessageDemand {
        switch command {
        case .remove, .discard, .write(_, _, _, true, _): .nothing
        default: .progress
        }
    }

    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        turn.reply(true)
        switch command {
        case .admit(let call, let limit):
            let now = turn.now
            var calls = (try turn.load(Self.valueKey, as: [String: UInt64].self) ?? [:]).filter { $0.value > now }
            guard calls[call] == nil else { return turn.reply(0) }
            guard calls.count < limit.callsMax else { return turn.reply((calls.values.min() ?? now) - now) }
            calls[call] = now + limit.milliseconds
            self.keep(calls, for: limit.milliseconds, in: &turn)
            turn.reply(0)
        case .read: turn.reply(try turn.load(Self.valueKey, as: JSONValue.self))
        case .write(let value, let milliseconds, let user, _, let session):
            self.keep(value, for: milliseconds, in: &turn)
            if let session {
                turn.store(session, as: Self.sessionKey)
                session.add(in: &turn)
            }
            guard let user else { return }
            turn.store(user, as: Self.userKey)
            turn.trace(user: user)
        case .replace(let revision, let next):
            // The command may come twice.
            let stored = try turn.load(Self.valueKey, as: Revised.self)?.revision
            guard stored == revision || stored == next.revision else { return turn.reply(false) }
            turn.store(next, as: Self.valueKey)
        case .discard(let revision):
            let stored = try turn.load(Self.valueKey, as: Revised.self)?.revision
            guard stored == revision || stored == nil else { return turn.reply(false) }
            try self.remove(in: &turn)
        case .remove:
            try self.remove(in: &turn)
            turn.cancelTimer(Self.endKey)
        case .expire:
            // A write may have overtaken the timer's message.
            guard let end = try turn.load(Self.endKey, as: UInt64.self), end > turn.now else {
                return try self.remove(in: &turn)
            }
            turn.setTimer(Self.endKey, after: end - turn.now, Command.expire)
        }
    }

    private func remove(in turn: inout ActorTurn) throws(MeshError) {
        if let user = try turn.load(Self.userKey, as: String.self) { turn.removeTrace(user: user) }
        let session = try turn.load(Self.sessionKey, as: SessionTrace.self)
        session?.remove(in: &turn)
        turn.removeState()
    }

    private func keep(_ value: some Encodable, for milliseconds: UInt64, in turn: inout ActorTurn) {
        turn.store(value, as: Self.valueKey)
        turn.store(turn.now + milliseconds, as: Self.endKey)
        turn.setTimer(Self.endKey, after: milliseconds, Command.expire)
    }
}

/// At most so many calls in any window of this length, in the whole mesh.
struct RateLimit: Codable, Sendable {
    var callsMax: Int
    var milliseconds: UInt64

    /// Throws `rate_limited` if the calls counted under `name` have reached the limit.
    func admit(_ call: String, to subject: String, name: String, using actors: ActorClient) async throws {
        let command = ToolStateActor.Command.admit(call: String(digest(call).prefix(12)), limit: self)
        let wait = try await actors.call(SystemPath.tool("limit", name), command, as: UInt64.self).answer
        guard wait > 0 else { return }
        throw AgentError(
            .rateLimited,
            "\(subject) is limited to \(self.callsMax) calls in \(Duration.milliseconds(self.milliseconds))",
            hint: "the next call is possible in \((wait + 999) / 1_000) s")
    }
}

extension RateLimit {
    init(_ fields: FieldReader) throws {
        let range = Duration.milliseconds(1) ... .seconds(31 * 86_400)
        let window = try fields.duration("window_seconds", in: range) ?? fields.duration("window", in: range)
        self.init(
            callsMax: try fields.integer("max_calls", in: 1...10_000) ?? 10,
            milliseconds: window?.wholeMilliseconds ?? 60_000)
    }
}
