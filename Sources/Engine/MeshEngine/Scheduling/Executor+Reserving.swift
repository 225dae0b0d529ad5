internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import Synchronization

// A slot on another node for a child that is about to start, so that the child needs no offer and no turn for its claim.
// That node makes the claim's token, and executes the child once the parent's step has committed with the claim.
extension Executor {
    /// After this time the slot of a child asks for its claim, in case the notice was lost.
    static let launchTimeout = Duration.seconds(2)
    /// So often, since the parent's step may be slow to commit.
    private static let launchTries = 5

    /// The best other node for a run that has got no slot here. Nil if the run must wait its turn.
    func distantHost(for run: String, _ request: RunRequest) -> NodeID? {
        let engine = self.engine
        let needsWorker = request.needsWorker && self.engine.workers != nil
        guard !engine.settings.isEphemeral, self.mayBeginAtOnce(request) else { return nil }
        return self.hosts(for: run, of: request.agent, route: needsWorker ? engine.route(for: request) : nil)
            .first { $0 != engine.mesh.localNode }
    }

    /// Nil unless the node keeps a slot for the run. It ignores a cancel, which would leave that slot unused.
    func reserve(_ run: String, for request: RunRequest, on node: NodeID) async -> RunRecord.Claim? {
        let asking = Task.immediate { () -> RunRecord.Claim? in
            try? await self.ask(.reserve(run: run, request), on: node, timeout: Self.launchTimeout)
        }
        return await asking.value
    }

    /// The parent's step may not have been recorded, so the slot should not wait for that.
    func withdraw(_ claim: RunRecord.Claim, on node: NodeID) {
        self.engine.tasks.spawn {
            let _: Bool? = try? await self.ask(.withdraw(token: claim.token), on: node, timeout: Self.launchTimeout)
        }
    }

    /// The other side of `reserve`. The notice of the parent's step has a line, and that of `withdraw` has none.
    func keepSlot(for run: String, _ request: RunRequest) -> RunRecord.Claim? {
        guard let slot = self.reserve(run, for: request) else { return nil }
        var request = request
        request.claim = slot.claim
        let signal = Signal(period: Self.launchTimeout)
        let news = Lines.Box()
        let subscription = self.engine.live.subscribe(to: .launch(token: slot.claim.token)) { lines in
            news.lines.withLock { $0 += lines }
            signal.fire()
        }
        self.execute(in: slot) { [request] in
            defer { withExtendedLifetime(subscription) {} }
            for _ in 0..<Self.launchTries {
                try await signal.wait(after: 0)
                let isLast = signal.version > 0
                if news.lines.withLock({ !$0.isEmpty }) { return try Launch(foreseeing: request, as: run, self.engine) }
                if case let launch = try await self.claim(1, in: slot), launch != nil || isLast { return launch }
            }
            return nil
        }
        return slot.claim
    }
}

extension Launch {
    init(foreseeing request: RunRequest, as run: String, _ engine: Engine) throws {
        self.init(definition: request.definition, snapshot: try RunMachine.foresee(request, as: run, engine))
    }
}
