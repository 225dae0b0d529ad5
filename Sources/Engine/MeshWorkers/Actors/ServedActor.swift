internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement

/// The decoded definition of an actor that workers serve. All its activations share it.
final class ServedActor: Sendable {
    let definition: ActorDefinition
    let spec: WorkerActorSpec
    let anyWorker: ActorRoute
    /// Nil for an actor without methods.
    let methods: MethodSet?
    /// Nil unless its actors belong to end users.
    let userTemplate: UserTemplate?

    init?(_ definition: ActorDefinition) {
        guard let spec = WorkerActorSpec(definition) else { return nil }
        self.definition = definition
        self.spec = spec
        self.anyWorker = ActorRoute(to: spec, at: definition.path)
        self.methods = spec.contract?.methodSet
        self.userTemplate = definition.userTemplate
    }

    /// Whether a definition of another name has the path now, as after a class was renamed.
    func isReplaced(at path: ActorPath, in hub: WorkerHub) -> Bool {
        guard let current = hub.mesh.allDefinitions.resolve(path)?.definition else { return false }
        return current.name != self.definition.name
    }

    /// What the turn asks of the code. Only a method may see a message or a state that is not committed.
    func need(of order: TurnOrder) -> ActorRoute.Need {
        let need = ActorRoute.Need(order.envelope, to: self.spec)
        let isEarly = order.basis != .committed || !order.isCommitted && !order.isEphemeral
        return need == .nothing && self.methods != nil && (isEarly || order.isRead) ? .methods : need
    }

    /// Whether the turn is a token's, and the actor's present code has closed its method to browsers.
    func isClosed(to order: TurnOrder) -> Bool {
        guard order.envelope.isFromToken else { return false }
        return self.spec.contract?.isOpenToBrowsers(self.need(of: order).methodName ?? "") != true
    }

    /// The id under which the code sees the message.
    func visibleID(of order: TurnOrder, in code: ActorCode?) -> MessageID {
        guard code?.methods != nil, let methods = self.methods else { return order.envelope.message.id }
        return methods.visibleID(of: order.envelope)
    }

    /// - Parameter hasLives: the version gate is open.
    func activateFrame(_ path: ActorPath, in code: ActorCode?, hasLives: Bool) -> [UInt8] {
        var frame: JSONObject = [
            "type": "activate", "actor": .string(self.spec.name), "path": .string(path.description),
        ]
        if hasLives { frame["lives"] = .bool(true) }
        if let newer = self.spec.versions?.newer(than: code?.version), !newer.isEmpty {
            frame["newer_versions"] = .array(newer.map { .string($0) })
        }
        if let compatible = self.spec.versions?.compatible(with: code?.version), !compatible.isEmpty {
            frame["compatible_versions"] = .array(compatible.map { .string($0) })
        }
        return JSON.encode(JSONValue.object(frame))
    }

    /// - Parameter takesNotes: the answer's starts may have `exact`.
    func turnFrame(_ order: TurnOrder, in code: ActorCode?, state: ActorState?, isAhead: Bool, takesNotes: Bool)
        -> [UInt8]
    {
        var envelope = order.envelope
        envelope.message.id = self.visibleID(of: order, in: code)
        let request = ExecLine.request(envelope, path: order.path, state: nil)
        var turn: [UInt8] = []
        turn.reserveCapacity(request.count + 160)
        turn += #"{"type":"turn","message":"#.utf8
        turn += request.dropLast()
        if let messageTry = order.messageTry { turn += #","try":"\#(messageTry)""#.utf8 }
        if case let stored = order.envelope.message.id, stored != envelope.message.id {
            turn += #","run_seed":"\#(stored)""#.utf8
        }
        if isAhead { turn += #","ahead":true"#.utf8 }
        if takesNotes { turn += #","exact":true"#.utf8 }
        if let state {
            turn += #","state":{"#.utf8
            let start = turn.count
            for key in state.keys(prefix: "") {
                // A program may have had this path before, and stored any bytes.
                guard let value = state[key], isJSON(value) else { continue }
                if turn.count > start { turn.append(UInt8(ascii: ",")) }
                turn += JSON.encode(key) + [UInt8(ascii: ":")]
                turn += ExecLine.onOneLine(value)
            }
            turn.append(UInt8(ascii: "}"))
        }
        turn.append(UInt8(ascii: "}"))
        return turn
    }

    /// The answer's turn with the starts of its runs, if the worker has the rights for all of it.
    func permittedTurn(of answer: WorkerAnswer, to order: TurnOrder, in code: ActorCode?, hub: WorkerHub)
        throws(TurnFailure) -> TurnAnswer
    {
        func refusal(_ message: String) -> TurnFailure {
            .refused(MeshError(.handlerFailed, message, accepted: .yes), as: .invalidResult)
        }
        var turn = answer.turn
        turn.partitionChanges += try answer.rowChanges(in: code)
        if answer.isRestricted, let sending = turn.sendings.first(where: \.path.isReserved) {
            throw refusal("only an admin's worker may send to \(sending.path)")
        }
        if let sending = turn.sendings.first(where: { !self.reaches($0.path, hub: hub) }) {
            throw refusal("the namespace of \(order.path) has no actor at \(sending.path)")
        }
        if let starts = answer.starts {
            let origin = TurnStarts.Origin(
                message: order.envelope.message.id, key: answer.key, caller: order.envelope.caller)
            turn.sendings += try TurnStarts.sendings(
                starts, of: self.completing(origin, at: order.path, hub: hub), at: order.path)
        }
        turn.partitionChanges += try TurnEvents.changes(answer.emits, keeping: self.spec.contract?.keptEvents)
        guard order.isRead else { return turn }
        guard !answer.destroys else {
            throw .invalidAnswer("a read-only method of \(order.path) destroyed it", hint: "remove 'readonly' from it")
        }
        // Only code that knows the method as read-only keeps the method's own writes out of a migration.
        let onlyMigrates =
            answer.changes.isEmpty
            || answer.changes.contains { $0.key == "$version" }
                && MethodSet(reads: code?.reads ?? []).role(of: order.envelope) == .read
        guard onlyMigrates && turn.sendings.isEmpty && turn.timers.isEmpty else {
            throw .invalidAnswer(
                "a read-only method of \(order.path) changed the state, sent a message, set a timer or started a run",
                hint: "remove 'readonly' from the method in every version that is attached")
        }
        return turn
    }

    private func reaches(_ path: ActorPath, hub: WorkerHub) -> Bool {
        guard let namespace = self.spec.namespace else { return true }
        return hub.mesh.allDefinitions.resolve(path)?.definition.flatMap(hub.spec)?.namespace == namespace
    }
}
