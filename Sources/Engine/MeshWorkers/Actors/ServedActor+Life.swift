internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
package import MeshPlacement
internal import Synchronization

extension ActorDefinition {
    /// Nil unless workers serve it, and its actors belong to end users.
    package var userTemplate: UserTemplate? {
        WorkerActorSpec(self)?.contract?.user.flatMap { try? UserTemplate($0, over: self.path) }
    }
}

extension WorkerHub {
    /// `observer` gets each start that a turn on this node has asked for, before the turn's reply leaves.
    package func observeStarts(_ observer: @escaping @Sendable (TurnStart) -> Void) {
        self.state.withLock { $0.startObserver = observer }
    }
}

extension ServedActor {
    func completing(_ origin: TurnStarts.Origin, at path: ActorPath, hub: WorkerHub) -> TurnStarts.Origin {
        var origin = origin
        origin.user = self.userTemplate?.user(of: path)
        origin.takesUsers = hub.mesh.supports(.currentFormats)
        origin.observer = hub.state.withLock { $0.startObserver }
        return origin
    }
}

extension WorkerAnswer {
    /// Applies the answer to the host's copy of the state, and notes in the turn whether that is an end or a migration.
    ///
    /// - Parameter hasLives: the mesh is past the version gate.
    func apply(to state: inout ActorState, in turn: inout TurnAnswer, hasLives: Bool) throws(TurnFailure) {
        guard !self.destroys else {
            guard hasLives else { throw .beforeGate("destroy an actor") }
            for key in state.keys(prefix: "") { state[key] = nil }
            turn.life = .ends
            return
        }
        let versionKey = StatePatch.codeVersionKey
        if hasLives, !state.isEmpty, let version = self.changes.last(where: { $0.key == versionKey }),
            version.value != nil, version.value != state[versionKey]
        {
            let changed = self.changes.filter { $0.value != state[$0.key] }
            let replaced = changed.map { StateChange(key: Array($0.key.utf8), value: state[$0.key]) }
            // A new version that converts nothing leaves the values of the migration before it. Its defaults may still
            // need staging.
            if replaced.count > 1 { turn.life = .migrates(replacing: self.mayHaveConverted ? replaced : []) }
        }
        for (key, value) in self.changes { state[key] = value }
    }
}

extension TurnFailure {
    /// The message waits, and uses no attempt.
    static func beforeGate(_ action: String) -> TurnFailure {
        let error = MeshError(
            .unavailable, "a turn cannot \(action) until every member has this release",
            hint: "finish the upgrade; 'meshnode members' shows the versions")
        return .refused(error, as: .postponed)
    }
}
