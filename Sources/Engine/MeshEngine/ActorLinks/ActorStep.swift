package import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
internal import MeshRunActors
package import MeshRuns
package import MeshWorkers
internal import Synchronization

/// A run's call of an actor. The run actor sends the message in the turn that records the step's start.
///
/// So the message is sent exactly once, and the step is a wait that retries treat like a `once` step.
struct ActorStep {
    private static let nameLengthMax = 128
    /// The step shows no more of its arguments, since they stand in the journal's entry and not in a blob.
    private static let shownBytesMax = 16 << 10

    private let call: ActorCall
    private let key: String
    private let attempt: Attempt
    /// The worker that asks for it has an API key that is limited to agents or paths.
    private let isOfLimitedWorker: Bool

    init(_ call: ActorCall, at key: String, of attempt: Attempt, isOfLimitedWorker: Bool = false) {
        self.call = call
        self.key = key
        self.attempt = attempt
        self.isOfLimitedWorker = isOfLimitedWorker
    }

    /// Null if the call does not wait.
    func reply() async throws -> JSONValue {
        let attempt = self.attempt
        let name = (self.call.name ?? self.call.method).map { String($0.prefix(Self.nameLengthMax)) }
        var step = StepIdentity(key: self.key, kind: .actor, name: name, input: self.call.input)
        var start = StepStart(step, in: attempt.history)
        start.message = attempt.observer.isOff ? nil : self.shownInput
        // A case lists the arguments of a call as it does those of any tool.
        step.input = self.call.givenArguments
        if let end = try await attempt.substitute(for: start, step) { return try Attempt.recorded(end).value }
        start.markOnce()
        if self.isInnerRead { attempt.factSources.withLock { $0.noteRead(at: self.key) } }
        attempt.notePossibleEffect()
        let end = try await attempt.placeAndWait(start, isOnce: true) { start in
            let hasBegun = attempt.record.lineage?.hasBegun(start) == true
            guard !hasBegun || start.facts?.isSettled == true else {
                throw attempt.outcomeUnknown(start, wasRetried: true)
            }
            try self.checkEarlierTries(of: start)
            return .actor(try self.message())
        }
        if end.error == nil { attempt.effects.withLock { $0.noteEffect() } }
        return try Attempt.recorded(end).value
    }

    /// Whether it may lie inside a step, and calls a read-only method.
    private var isInnerRead: Bool {
        guard self.key.contains("/"), self.call.waits != false, self.attempt.keepsAnswers,
            let definition = try? self.attempt.ownersService.permissions.actor(at: self.call.path).definition
        else { return false }
        let methods = self.attempt.service.engine.workers?.spec(of: definition)?.contract?.methods ?? []
        return methods.contains { $0.name == self.call.method && $0.readonly == true }
    }

    /// A step that is tried again must not repeat a call that an earlier try has sent without learning its outcome.
    private func checkEarlierTries(of start: StepStart) throws {
        let history = self.attempt.history
        for outer in StepKey.outerKeys(of: self.key) {
            guard let first = history.steps[String(outer)]?.start.of else { continue }
            let earlier = history.steps.values.first { step in
                let key = step.start.key
                return step.start.kind == .actor && step.start.digest == start.digest
                    && step.end?.isInterrupted != false
                    && (key.hasPrefix(first + "/") || key.hasPrefix(first + "~")) && !key.hasPrefix(outer + "/")
            }
            guard let earlier else { continue }
            throw AgentError(
                .outcomeUnknown, "an earlier try has sent this call as \(earlier.start.key), and it may take effect",
                hint: "read the actor's state to learn whether it has"
            ).withUnknownOutcome()
        }
    }

    private var shownInput: RawJSON {
        var shown = self.call
        shown.path = String(self.call.path.prefix(ActorPath.bytesMax))
        shown.method = self.call.method.map { String($0.prefix(Self.nameLengthMax)) }
        let arguments = Secrets.redactor.redact(self.call.givenArguments)
        let fits = arguments.depth <= AgentLimits.valueDepthMax && JSON.encode(arguments).count <= Self.shownBytesMax
        shown.arguments = fits ? arguments : .string(arguments.json.clipped(to: Self.shownBytesMax / 4) + "...")
        return RawJSON(Secrets.redactor.redact(shown.input))
    }

    /// Makes the checks of `/v1/call`. Its errors say that nothing was sent, so none is `too_large`.
    private func message() throws -> ActorMessage {
        let (call, engine) = (self.call, self.attempt.service.engine)
        guard !engine.settings.isEphemeral else {
            throw AgentError(
                .notDurable, "an ephemeral run cannot call an actor as a step", hint: "make a durable call")
        }
        guard !self.isOfLimitedWorker else {
            throw AgentError(
                .notPermitted, "a worker whose key is limited to agents or paths may not call actors as a step",
                hint: "start the worker with another key")
        }
        let waits = call.waits != false
        guard !waits || call.delay == nil else {
            throw AgentError(.invalidArgument, "a call that waits for its reply cannot be delayed", hint: "sleep first")
        }
        guard max(call.delay ?? 0, call.timeout ?? 0) <= RunStart.delayMax, call.timeout != 0 else {
            throw AgentError(.invalidArgument, "a delay is at most a year, and a timeout 1 ms to a year")
        }
        let path = try self.attempt.ownersService.permissions.actor(at: call.path).path
        let arguments = call.givenArguments
        let exact = call.exact.map { Array(#","exact":"#.utf8) + JSON.encode($0) } ?? []
        guard max(arguments.depth, call.exact?.depth ?? 0) <= AgentLimits.valueDepthMax,
            JSON.encode(arguments).count + exact.count <= ActorMessage.bytesMax
        else {
            throw AgentError(
                .invalidArgument,
                "the arguments for \(path) have more than \(ActorMessage.bytesMax >> 10) KiB or "
                    + "\(AgentLimits.valueDepthMax) levels", hint: "store the data elsewhere, and pass its key")
        }
        var body = JSON.encode(arguments)
        if let method = call.method {
            guard let hub = engine.workers else { throw AgentError(.unsupported, "this node takes no workers") }
            body = try ActorMethods(mesh: engine.mesh, hub: hub).body(calling: method, with: body, at: path)
            body.insert(contentsOf: exact, at: body.count - 1)
        }
        return ActorMessage(
            path: path.description, body: try JSON.decode(RawJSON.self, from: body), waits: waits,
            timeout: call.timeout, delay: call.delay)
    }
}

extension Permissions {
    /// The actor that a run may call. A shared agent that an admin has written also reaches its own namespace's actors,
    /// and those without a namespace.
    fileprivate func actor(at text: String) throws(AgentError) -> (path: ActorPath, definition: ActorDefinition) {
        let path: ActorPath
        do { path = try ActorPath(text) } catch { throw AgentError(.invalidArgument, "\(error)") }
        guard !path.isReserved else { throw AgentError(.notPermitted, "a run may not send to a path below /meshnode/") }
        let definition = self.service.namespaces.mesh.allDefinitions.resolve(path)?.definition
        if let namespace = self.caller.namespace, case let team = definition?.team, team != namespace,
            self.adminsAgent.map({ team == nil || team == $0.namespace }) != true
        {
            throw AgentError(.notFound, "the namespace \(namespace) has no actor at \(path)")
        }
        guard let definition else {
            throw AgentError(
                .notFound, "no definition matches \(path)",
                hint: "start the actor's worker; 'meshnode actors types' lists the patterns")
        }
        return (path, definition)
    }
}

extension RunContext {
    /// Sends the message as a step, and returns the reply. A refusal is thrown with the actor's own code.
    package func call(_ call: ActorCall, key: String) async throws -> JSONValue {
        try await ActorStep(call, at: key, of: try self.attemptForActors()).reply()
    }

    /// The methods of the actor at this path. Throws unless the run may call the actor.
    package func methods(ofActor path: String) throws -> [ActorContract.Method] {
        let attempt = try self.attemptForActors()
        let definition = try attempt.ownersService.permissions.actor(at: path).definition
        return attempt.service.engine.workers?.spec(of: definition)?.contract?.methods?.map(\.shown) ?? []
    }

    private func attemptForActors() throws(AgentError) -> Attempt {
        guard let attempt = self.host.node as? Attempt else {
            throw AgentError(.unsupported, "only a run on a mesh can call an actor")
        }
        return attempt
    }
}
