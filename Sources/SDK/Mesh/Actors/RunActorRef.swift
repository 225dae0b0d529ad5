internal import MeshAPI
public import MeshActors
public import MeshRuns

extension RunContext {
    /// The actor of `type`, with one key for each placeholder of its path. Only a run on a mesh can reach it.
    public func actor<Actor: ActorInterface>(_ type: Actor.Type, _ keys: String...) throws(ActorError)
        -> RunActorRef<Actor>
    {
        RunActorRef(path: try type.path(for: keys), run: self)
    }

    /// The virtual actor of `type`, with one key for each placeholder of its path. Only a run on a mesh can reach it.
    public func actor<Actor: VirtualActor>(_ type: Actor.Type, _ keys: String...) throws(ActorError)
        -> RunActorRef<Actor>
    {
        RunActorRef(path: try type.path(for: keys), run: self)
    }
}

/// A run's reference to an actor. Each message is a step, and has its effect exactly once.
///
/// A timeout or a cancellation ends the wait, but does not take the message back.
public struct RunActorRef<Actor>: Sendable {
    /// The path, such as `/accounts/ann`.
    public let path: String
    fileprivate let run: RunContext

    /// Calls a method, and returns its reply. A refusal is thrown as an `AgentError` with its code.
    @discardableResult
    public func ask<Call: ActorCall<Actor>>(_ call: Call, timeout: Duration? = nil) async throws -> Call.Reply {
        try await self.send(
            call, as: call.arguments(isChecked: false), method: Call.checkedName(), waits: true, timeout: timeout)
    }

    /// Sends a call, and returns once it is recorded.
    public func tell<Call: ActorCall<Actor>>(_ call: Call, after delay: Duration? = nil) async throws {
        let _: NoReply = try await self.send(
            call, as: call.arguments(isChecked: false), method: Call.checkedName(), waits: false, delay: delay)
    }

    /// Sends a message to a virtual actor, and returns its reply.
    @discardableResult
    public func ask(_ message: Actor.Message, timeout: Duration? = nil) async throws -> Actor.Reply
    where Actor: VirtualActor {
        try await self.send(
            message, as: ExactJSON(unchecked: message, as: "the message"), method: nil, waits: true, timeout: timeout)
    }

    /// Sends a message to a virtual actor, and returns once it is recorded.
    public func tell(_ message: Actor.Message, after delay: Duration? = nil) async throws where Actor: VirtualActor {
        let _: NoReply = try await self.send(
            message, as: ExactJSON(unchecked: message, as: "the message"), method: nil, waits: false, delay: delay)
    }

    private func send<Reply: Decodable>(
        _ value: some Encodable, as arguments: ExactJSON, method: String?, waits: Bool, timeout: Duration? = nil,
        delay: Duration? = nil
    ) async throws -> Reply {
        // Each try of that step would send the message again, and a replay would skip it.
        guard StateChanges.step == nil else {
            throw AgentError(
                .notPermitted, "the closure of a step cannot call \(self.path)",
                hint: "call the actor outside the step; the call is a step itself")
        }
        guard let worker = self.run.worker else {
            throw AgentError(.unsupported, "only a run on a mesh can call \(self.path)", hint: "use a MeshWorker")
        }
        try arguments.checkSize(as: "the message to \(self.path)")
        let name = method ?? "actor"
        let key = self.run.key(name)
        if worker.isNew(key) { try arguments.check(isFormOf: value, as: "the message to \(self.path)") }
        var call = MeshRuns.ActorCall(name: name, path: self.path, method: method, arguments: arguments)
        call.waits = waits
        call.timeout = timeout?.timerMilliseconds
        call.delay = try delay.map { UInt64(try $0.milliseconds(at: self.path, "the delay of a message")) }
        let reply = try await worker.result(of: .actor(call), key: key)
        return try await worker.decode(reply ?? .null, of: key, code: .invalidOutput, as: "the reply of \(self.path)")
    }
}
