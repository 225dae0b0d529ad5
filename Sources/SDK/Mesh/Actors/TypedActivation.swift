internal import Logging
internal import MeshAPI
internal import MeshActors
internal import MeshRuns

/// The `turn` frame for a typed actor (docs/reference/worker-protocol.md).
struct TypedTurn: Decodable {
    struct Message: Decodable {
        var id: String
        var kind: String
        var sender: String?
        var body: ExactJSON?
        var callback: ExactJSON?
        var ref: String?
        var caller: ExactJSON?
    }

    /// What the turn has done, apart from changing its state's fields.
    struct Effects {
        var sends: [ExactJSON] = []
        var starts: [ExactJSON] = []
        var timers: [TimerName: ExactJSON] = [:]
        var events: [ExactJSON] = []
        var rows: [ExactJSON] = []
        var deletesState = false
        var destroys = false

        /// Whether a node of 0.7.0 would refuse or ignore one of them. A worker with tables never attaches to one.
        var needsLives: Bool {
            self.destroys || !self.events.isEmpty || self.timers.values.contains { $0["timezone"] != nil }
                || self.starts.contains { $0["user"] != nil }
        }

        /// One of the effects that a read-only method must not have, in words.
        var summary: String? {
            if !self.sends.isEmpty { return "sent a message" }
            if !self.starts.isEmpty { return "started a run" }
            if !self.timers.isEmpty { return "set or canceled a timer" }
            if !self.rows.isEmpty { return "written a row" }
            if self.events.contains(where: { $0["keep"] == nil }) { return "emitted an event that is kept" }
            if self.destroys { return "destroyed the actor" }
            return self.deletesState ? "deleted the state" : nil
        }
    }

    private enum CodingKeys: String, CodingKey {
        case id, message, state
        case runSeed = "run_seed"
    }

    @TaskLocal fileprivate static var isExecuting = false

    var id: ExactJSON
    var message: Message
    var state: ExactJSON?
    var runSeed: String?

    /// A client's request would take effect even if the turn failed, and a wait for an actor could deadlock.
    static func forbid(_ action: String, instead remedy: String) throws(AgentError) {
        guard self.isExecuting else { return }
        throw AgentError(.notPermitted, "an actor's method cannot \(action) through a client", hint: "use \(remedy)")
    }
}

/// One active path of a typed actor, with the worker's copy of its stored keys.
struct TypedActivation<Actor: TypedActor>: Activation {
    private struct Outcome {
        var answer: Frame
        /// The keys that are stored once the answer commits. Nil leaves them as they are.
        var keys: JSONObject?
        var decoded: Actor.State?
        var isRead = false
        var destroys = false
        var isUnconverted = false
    }

    let actor: Actor
    let table: MethodTable<Actor>
    let path: String
    let keys: [String]
    let newerVersions: NewerVersions
    let link: ActivationLink
    let largeFields: LargeFields
    var stored = JSONObject()
    /// What `stored` decodes to, if the last turn has checked that. No turn has had this value yet.
    var decoded: Actor.State?
    var hasFaulted = false
    var hasEnded = false

    mutating func answer(turn frame: [UInt8]) async throws -> [UInt8] {
        let turn = try JSON.decode(TypedTurn.self, from: frame)
        if let state = turn.state?.object { (self.stored, self.decoded) = (state, nil) }
        self.hasFaulted = false
        defer { self.link.endTurn() }
        do {
            let outcome = try await TypedTurn.$isExecuting.withValue(true) {
                try await self.execute(turn.message, runSeed: turn.runSeed ?? turn.message.id)
            }
            if let postponement = self.link.postponement { throw postponement }
            var frame: Frame = ["type": "answer", "id": turn.id, "answer": .object(outcome.answer)]
            if let keys = outcome.keys { self.addChanges(to: &frame, storing: keys, isRead: outcome.isRead) }
            if outcome.isUnconverted { frame["converted"] = false }
            let bytes = JSON.encode(frame)
            guard bytes.count <= AnyVirtualActor.Activation.answerBytesMax else {
                throw AgentError(
                    .tooLarge, "the turn's answer has \(bytes.count) bytes",
                    hint: "reply less, or change less in one turn")
            }
            if bytes.count > LargeFields.bytesMax, let changed = frame["set"]?.object {
                self.largeFields.check(changed, at: self.path, logger: self.link.logger)
            }
            (self.stored, self.decoded) = (outcome.destroys ? [:] : outcome.keys ?? self.stored, outcome.decoded)
            // The turns that were sent ahead belong to the next life.
            self.hasFaulted = outcome.destroys
            return bytes
        } catch let thrown {
            let error: any Error = self.link.postponement ?? thrown
            self.decoded = nil
            self.hasFaulted = !(error is ActorRefusal)
            // Only a new activation learns that the mesh has been upgraded.
            self.hasEnded = error as? AgentError == ActivationLink.upgradeIsOpen
            return TurnError(self.link.addingDeadLetterWarning(to: error))
                .frame(activation: turn.id, message: turn.message.id)
        }
    }

    private func addChanges(to frame: inout Frame, storing keys: JSONObject, isRead: Bool) {
        var changed = keys.filter { !$0.value.isIdentical(to: self.stored[$0.key]) }
        var deleted = self.stored.keys.filter { keys[$0] == nil }
        // The node takes changes from a read only if they name the version.
        if isRead, !changed.isEmpty || !deleted.isEmpty {
            changed[versionKey] = keys[versionKey]
            if keys[versionKey] == nil { deleted.append(versionKey) }
        }
        frame["set"] = changed.isEmpty ? nil : .object(changed)
        frame["delete"] = deleted.isEmpty ? nil : .array(deleted.map(ExactJSON.string))
    }

    private func execute(_ message: TypedTurn.Message, runSeed: String) async throws -> Outcome {
        try self.newerVersions.check(self.stored, at: self.path, own: Actor.version)
        var answer: Frame = ["id": .string(message.id)]
        let body = message.body ?? .null
        let call: (any ActorMethod)?
        switch message.kind {
        case "timer": call = try self.table.ownCall(body)
        case "reply", "failure":
            guard let callback = message.callback else { return Outcome(answer: answer) }
            call = try self.table.ownCall(callback)
        default: call = body["$method"] == nil ? nil : try self.table.listedCall(body)
        }
        let state = try StoredState(
            self.stored, decoded: self.decoded, of: self.actor, newerVersions: self.newerVersions.all)
        let rows = TurnRows(
            path: self.path, message: message.id, version: Actor.version, newerVersions: self.newerVersions,
            link: self.link)
        var context = Actor.Context(
            actor: self.actor, path: self.path, keys: self.keys, state: state.value, initial: state.initial,
            table: self.table, message: message, runSeed: runSeed, rows: rows)
        defer { context.lifetime.end() }
        if let call {
            let failure = context.error
            do { answer["reply"] = try await call.reply(in: &context) } catch let error as AgentError {
                guard error == failure else { throw error }
                // Another try of this callback would get the same error.
                let details: [String: JSONValue] = error.exactDetails.flatMap { JSONValue($0).object } ?? [:]
                throw ActorRefusal(error.code, error.message, hint: error.hint, details: details)
            }
        } else {
            answer["reply"] = try await self.actor.receive(JSONValue(body), context: &context).exact
        }
        var effects = context.effects
        effects.rows = rows.writes
        if !effects.events.isEmpty { answer["emit"] = .array(effects.events) }
        if let method = call.map({ type(of: $0) }), method.isReadOnly {
            if let deed = effects.summary ?? (state.differs(from: context.state) ? "changed the state" : nil) {
                throw ActorRefusal(
                    "read_only", "\(method.name) of \(self.path) is read-only, but has \(deed)",
                    hint: "remove isReadOnly, or move the change to another method")
            }
            if !effects.events.isEmpty { try self.link.requireLives() }
            return Outcome(answer: answer, keys: state.loadedKeys, isRead: true, isUnconverted: state.isUnconverted)
        }
        if effects.needsLives { try self.link.requireLives() }
        if effects.destroys { (effects.timers, effects.rows, answer["destroy"]) = ([:], [], true) }
        let timers = effects.timers.sorted { $0.key < $1.key }.map(\.value)
        let lists = ["send": effects.sends, "start": effects.starts, "timers": timers, "rows": effects.rows]
        for (name, list) in lists where !list.isEmpty { answer[name] = .array(list) }
        if effects.destroys { return Outcome(answer: answer, destroys: true) }
        let (keys, decoded) = try state.keys(after: context.state, isDeleted: effects.deletesState)
        return Outcome(answer: answer, keys: keys, decoded: decoded, isUnconverted: state.isUnconverted)
    }
}
