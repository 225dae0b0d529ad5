public import MeshAPI
internal import MeshActors
internal import MeshRuns

/// One turn of a typed actor. Its state, messages, timers and runs take effect together, if the turn does not throw.
public struct TypedActorContext<Actor: TypedActor>: Sendable {
    private static var callbackBytesMax: Int { 64 << 10 }

    /// The value that the worker was given.
    public let actor: Actor
    /// The actor's path, such as `/accounts/ann`.
    public let path: String
    /// The values of the pattern's placeholders, in order and decoded.
    public let keys: [String]
    /// The state of this path.
    public var state: Actor.State {
        didSet { self.lifetime.logIfEnded(at: self.path) }
    }

    /// The fields of the initial state, as this turn has drawn them.
    let initial: JSONObject
    let table: MethodTable<Actor>
    let message: TypedTurn.Message
    /// The ids of its runs derive from it.
    let runSeed: String
    let rows: TurnRows
    var effects = TypedTurn.Effects()

    var lifetime: TurnLifetime { self.rows.lifetime }

    /// The value of the pattern's last placeholder, such as `ann`. It is empty if there is none.
    public var key: String { self.keys.last ?? "" }
    /// The name or path of the sender, if it has one.
    public var sender: String? { self.message.sender?.isEmpty == false ? self.message.sender : nil }
    /// The id of the message, which is the same in each try.
    public var messageID: String { self.message.id }
    /// In an `onError` callback: why the message or the run has failed.
    public var error: AgentError? {
        self.message.kind == "failure" ? AgentError(json: self.message.body ?? .null) : nil
    }

    /// In an `onReply` callback: the id of the run, if its output is too large for ``reply(as:)``. Read it from that run.
    public var replyRun: String? { self.message.kind == "reply" ? self.message.ref : nil }

    /// In an `onReply` callback: the reply of the actor, or the output of the run.
    public func reply<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        guard self.message.kind == "reply" else { throw self.mistake("only an onReply callback has a reply") }
        if let run = self.replyRun {
            throw self.mistake("the output of run \(run) is too large for a message; read it from the run in replyRun")
        }
        return try convert(self.message.body ?? .null, code: .invalidOutput, as: "the reply")
    }

    /// Deletes all stored keys, so that the path has the initial state again.
    public mutating func deleteState() {
        self.state = (try? decodeState([:], over: self.initial)) ?? Actor.initialState
        self.effects.deletesState = true
    }

    /// Sends a call to the actor with these keys, exactly once. An invalid key is the refusal `invalid_input`.
    ///
    /// - Parameters:
    ///   - call: the method and its arguments.
    ///   - keys: one for each placeholder of the receiver's path.
    ///   - delay: how long to wait before the delivery.
    ///   - expiry: the message fails if its turn has not begun within this time.
    ///   - onReply: a method of this actor, which reads ``reply(as:)``.
    ///   - onError: a method of this actor, which reads ``error``.
    public mutating func send<Call: ActorCall>(
        _ call: Call, to keys: String..., after delay: Duration? = nil, expiresAfter expiry: Duration? = nil,
        onReply: (any ActorCall<Actor>)? = nil, onError: (any ActorCall<Actor>)? = nil
    ) throws {
        try self.send(
            call, toPath: try Self.address { try Call.Actor.path(for: keys) }, after: delay, expiresAfter: expiry,
            onReply: onReply,
            onError: onError)
    }

    /// Sends a call to any path that has such a method. A value that is not an ``ActorCall`` is sent as it is.
    public mutating func send(
        _ message: some Encodable, toPath path: String, after delay: Duration? = nil,
        expiresAfter expiry: Duration? = nil, onReply: (any ActorCall<Actor>)? = nil,
        onError: (any ActorCall<Actor>)? = nil
    ) throws {
        try self.lifetime.check(at: self.path)
        try Self.address { try PathPattern.check(path: path) }
        var send = try self.callbacks(onReply, onError)
        send["to"] = .string(path)
        send["body"] = try (message as? any ActorCall)?.body() ?? ExactJSON(message, as: "the message to \(path)")
        send["after_ms"] = try delay.map { .integer(try $0.milliseconds(at: self.path, "the delay of a message")) }
        send["expires_ms"] = try expiry.map {
            .integer(try $0.milliseconds(least: .milliseconds(1), at: self.path, "the expiry of a message"))
        }
        self.effects.sends.append(.object(send))
    }

    /// Starts a run if the turn commits, and returns its id. The callbacks get its output or its error.
    ///
    /// Without `user`, the run has the actor's user, or else that of the caller's token.
    @discardableResult
    public mutating func start<Root: Agent>(
        _ agent: Root, _ input: Root.Input, session: String? = nil, user: String? = nil,
        onReply: (any ActorCall<Actor>)? = nil,
        onError: (any ActorCall<Actor>)? = nil
    ) throws -> String {
        try self.lifetime.check(at: self.path)
        try requireName(of: agent)
        try AgentTable.check(name: agent.name)
        var start = try self.callbacks(onReply, onError)
        start["agent"] = .string(agent.name)
        start["input"] = try ExactJSON(input, as: "the input of \(agent.name)")
        start["session"] = session.map(ExactJSON.string)
        start["user"] = user.map(ExactJSON.string)
        let origin = ["actor-run", self.path, self.runSeed, "\(self.effects.starts.count)"]
        self.effects.starts.append(.object(start))
        return SHA256.digest(of: origin.map { Array($0.utf8) })
    }

    /// Sets a timer that calls a method of this actor once. Without `replace`, a timer of this name stays as it is.
    public mutating func setTimer(
        _ name: String, _ call: any ActorCall<Actor>, after delay: Duration, replace: Bool = true
    )
        throws
    {
        let delay = try delay.milliseconds(at: self.path, "the delay of the timer '\(name)'")
        try self.set(name, ["after_ms": .integer(delay), "body": try self.body(ofOwn: call)], replace: replace)
    }

    /// Sets a timer that calls a method of this actor repeatedly, at most once a second.
    public mutating func setTimer(
        _ name: String, _ call: any ActorCall<Actor>, every interval: Duration, replace: Bool = true
    ) throws {
        let interval = try interval.milliseconds(
            least: .seconds(1), at: self.path, "the interval of the timer '\(name)'")
        try self.set(name, ["every_ms": .integer(interval), "body": try self.body(ofOwn: call)], replace: replace)
    }

    /// Sets a timer that calls a method of this actor once at this time, or at once if that has passed.
    public mutating func setTimer(
        _ name: String, _ call: any ActorCall<Actor>, atMillisecondsSince1970 time: Int, replace: Bool = true
    ) throws {
        guard time >= 0 else { throw self.mistake("the time of the timer '\(name)' is before 1970") }
        try self.set(name, ["at_ms": .integer(time), "body": try self.body(ofOwn: call)], replace: replace)
    }

    /// Sets a timer that calls a method of this actor by a cron expression. An invalid one fails the turn.
    ///
    /// `timeZone` is a name such as `Europe/Berlin`, and UTC without one.
    public mutating func setTimer(
        _ name: String, _ call: any ActorCall<Actor>, cron expression: String, timeZone: String? = nil,
        replace: Bool = true
    ) throws {
        var timer: Frame = ["cron": .string(expression), "body": try self.body(ofOwn: call)]
        timer["timezone"] = timeZone.map(ExactJSON.string)
        try self.set(name, timer, replace: replace)
    }

    /// Cancels a timer, if there is one of this name.
    public mutating func cancelTimer(_ name: String) {
        self.lifetime.logIfEnded(at: self.path)
        try? self.set(name, ["cancel": true], replace: true)
    }

    /// An answer has one entry for each name, so an earlier change of this turn is settled here.
    private mutating func set(_ text: String, _ fields: Frame, replace: Bool) throws {
        try self.lifetime.check(at: self.path)
        let name = try TimerName(text, at: self.path)
        var timer = fields
        timer["name"] = .string(text)
        if !replace {
            if let earlier = self.effects.timers[name] {
                guard earlier["cancel"] != nil else { return }
            } else {
                timer["replace"] = false
            }
        }
        self.effects.timers[name] = .object(timer)
    }

    private func callbacks(_ onReply: (any ActorCall<Actor>)?, _ onError: (any ActorCall<Actor>)?) throws -> Frame {
        try ["on_reply": onReply, "on_error": onError].compactMapValues { call in
            guard let body = try call.map(self.body(ofOwn:)) else { return nil }
            guard JSON.encode(body).count <= Self.callbackBytesMax else {
                throw self.mistake("a callback has more than 64 KiB as JSON; keep large values in the state")
            }
            return body
        }
    }

    /// A later turn finds the method by its name, perhaps in another process.
    private func body(ofOwn call: any ActorCall<Actor>) throws -> ExactJSON {
        guard self.table.contains(type(of: call)) else {
            throw self.mistake("add \(type(of: call)).self to the privateMethods or the methods of \(Actor.self)")
        }
        return try call.body()
    }

    /// An address usually comes from the message, so another try would only block the mailbox.
    private static func address<Value>(_ check: () throws -> Value) throws -> Value {
        do { return try check() } catch { throw ActorRefusal(AgentError.Code.invalidInput.rawValue, "\(error)") }
    }

    func mistake(_ message: String) -> ActorError { ActorError(.invalidArgument, path: self.path, message) }
}
