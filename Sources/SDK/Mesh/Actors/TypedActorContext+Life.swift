internal import MeshAPI
internal import MeshActors
internal import MeshRuns

/// Who has sent a message. Only the node sets it, so nobody can pose as another.
public struct ActorCaller: Hashable, Sendable {
    /// The name of the credential.
    public var name: String?
    /// The user of a browser's token.
    public var user: String?
    /// The claims of that token.
    public var claims: [String: JSONValue]
    /// The path of the actor that has sent the message.
    public var actor: String?
    /// The id of the run that has sent the message.
    public var run: String?
}

/// A named timer of an actor.
public struct ActorTimer: Hashable, Sendable {
    /// Its name.
    public var name: String
    /// When it fires next, in milliseconds since 1970. Nil for a cron timer that this turn has set.
    public var due: UInt64?
    /// The interval of a timer that repeats.
    public var interval: Duration?
    /// The expression of a cron timer.
    public var cron: String?
    /// The time zone of that expression. Nil is UTC.
    public var timeZone: String?
}

extension TypedActorContext {
    /// Who has sent the message. A tick and a callback have a caller without fields.
    public var caller: ActorCaller {
        let json = self.message.caller
        return ActorCaller(
            name: json?["name"]?.string, user: json?["user"]?.string,
            claims: json?["claims"].flatMap { JSONValue($0).object } ?? [:], actor: json?["actor"]?.string,
            run: json?["run"]?.string)
    }

    /// The time, in milliseconds since 1970.
    public var now: UInt64 { wallClock() }

    /// Ends the actor with this turn: its state, rows, events and named timers are gone.
    ///
    /// The turn's reply, messages and runs still leave. A later message reaches a new actor, and no callback does.
    public mutating func destroy() {
        self.lifetime.logIfEnded(at: self.path)
        self.effects.destroys = true
    }

    /// Tells the actor's listeners of an event, if the turn commits.
    ///
    /// - Parameters:
    ///   - name: 1 to 128 bytes.
    ///   - data: what the listeners get.
    ///   - keep: if false, the event is not stored and may be lost, and a read-only method may emit it.
    public mutating func emit(_ name: String, _ data: some Encodable, keep: Bool = true) throws {
        try self.lifetime.check(at: self.path)
        guard 1...128 ~= name.utf8.count else { throw self.mistake("the name of an event must have 1 to 128 bytes") }
        var event: Frame = ["name": .string(name), "data": try ExactJSON(data, as: "the event '\(name)'")]
        if !keep { event["keep"] = false }
        self.effects.events.append(.object(event))
    }

    /// The named timers, with the changes of this turn, in the order of their names.
    public func timers() async throws -> [ActorTimer] {
        var timers: [TimerName: ExactJSON] = [:]
        for timer in try await self.rows.read(["timers": true]).frame["timers"]?.array ?? [] {
            timers[try TimerName(timer["name"]?.text ?? "", at: self.path)] = timer
        }
        for (name, change) in self.effects.timers where change["replace"] == nil || timers[name] == nil {
            timers[name] = change["cancel"] == nil ? change : .none
        }
        let now = Int(self.now)
        return timers.sorted { $0.key < $1.key }.map { name, timer in
            let interval = timer["every_ms"]?.integer
            let delay = timer["after_ms"]?.integer ?? interval
            let due = (timer["due_ms"] ?? timer["at_ms"])?.integer ?? delay.map { now + $0 }
            return ActorTimer(
                name: name.text, due: due.map { UInt64(clamping: $0) }, interval: interval.map { .milliseconds($0) },
                cron: timer["cron"]?.string, timeZone: timer["timezone"]?.string)
        }
    }
}
