internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Starts a run in an idle session, on the node that leads the partition of both.
///
/// That node reads the session without a round trip. It commits the start together with the entry into the session, and
/// the claim together with the admission. These are the usual commands, so the actors still decide every race.
struct IdleSessionStart: MeshService {
    enum Outcome: Codable, Sendable {
        case started
        /// Nothing was started, and the usual start says why or queues the run.
        case declined
        /// The usual start finds the run if it exists.
        case unknown
    }

    private struct Request: Codable, Sendable {
        var id: String
        var run: RunRequest
        var user: EndUser?
        var mayRepeat: Bool
    }

    private static let timeout = Duration.seconds(2)

    let engine: Engine

    var name: String { "session-starts" }

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let request = try? JSON.decode(Request.self, from: request), SystemPath.isSegment(request.id) else {
            return JSON.encode(Outcome.declined)
        }
        return JSON.encode(await self.start(request))
    }

    func start(_ run: RunRequest, as id: String, in session: ActorPath, for user: EndUser?, mayRepeat: Bool) async
        -> Outcome
    {
        let mesh = self.engine.mesh
        guard mesh.members.count > 1, run.blobs.isEmpty,
            run.input.bytes.count + (run.variables?.bytes.count ?? 0) <= AgentLimits.inlineBytesMax / 2,
            mesh.placement.partition(of: session) == mesh.placement.partition(of: SystemPath.run(id)),
            let leader = self.engine.settings.leader(session)
        else { return .declined }
        let request = JSON.encode(Request(id: id, run: run, user: user, mayRepeat: mayRepeat))
        do {
            return try JSON.decode(from: await mesh.request(request, of: self.name, on: leader, timeout: Self.timeout))
        } catch { return .unknown }
    }

    private func start(_ request: Request) async -> Outcome {
        guard let session = request.run.gates.first?.actor, self.engine.mesh.leads(actor: session),
            !self.engine.dispatcher.isFull(for: request.run.agent),
            let gate = try? await self.gate(at: session, ifItTakes: request), let permit = self.engine.commands.take()
        else { return .declined }
        let actors = self.engine.actors
        let enter: @Sendable () async throws -> Void = {
            let command = GateActor.Command.enter(
                run: request.id, capacity: 1, user: request.user, owner: request.run.owner)
            _ = try await actors.call(session, command, as: Ignored.self)
        }
        // The session lets go of a run that does not exist, but it would have lost its expiry or taken a user.
        let entersAtOnce = gate.timeToLive == nil && gate.user == request.user
        let entering: Task<Void, any Error>? = entersAtOnce ? Task.immediate { try await enter() } : nil
        defer { entering?.cancel() }
        do {
            let admission: RunActor.Admission = try await actors.call(
                run: request.id, .start(request.run), holding: permit
            ).answer
            guard admission == .started else { return admission == .repeated ? .unknown : .declined }
        } catch {
            return (error as? MeshError)?.accepted == MeshError.Accepted.no ? .declined : .unknown
        }
        // The start has queued the run's own entry ahead of any later message, so only the claim waits for this.
        if let entering { _ = await entering.result } else { try? await enter() }
        self.claim(request.id, request.run)
        return .started
    }

    /// Nil unless the session is idle and open to the user, and the run is new.
    private func gate(at session: ActorPath, ifItTakes request: Request) async throws -> GateActor.Record? {
        let gate = try await self.engine.service(for: .admin).sessionQueue.gate(at: session)
        guard gate.running.isEmpty, gate.user == nil || gate.user == request.user else { return nil }
        if request.mayRepeat, try await self.engine.actors.record(of: request.id) != nil { return nil }
        return gate
    }

    /// If the session has not admitted the run, the claim is stale, and the dispatcher offers the run later.
    private func claim(_ id: String, _ run: RunRequest) {
        let executor = self.engine.executor
        var admitted = run
        admitted.gates.removeFirst()
        guard self.engine.agent(run.agent)?.hasScratch == false, let slot = executor.reserve(id, for: admitted) else {
            return
        }
        executor.execute(in: slot) { try await executor.claim(1, in: slot) }
    }
}
