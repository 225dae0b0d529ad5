internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

// How long a gate is kept, and what is deleted with it.
extension GateActor {
    /// Ends a turn that has changed the record. A gate that holds nothing leaves no state behind.
    static func storeOrRemove(_ gate: inout Record, in turn: inout ActorTurn) {
        if gate.running.isEmpty, let milliseconds = gate.timeToLive {
            turn.setTimer("expire", after: milliseconds, Command.expire)
        }
        if gate.running.isEmpty, gate.window?.due == nil, gate.conversation.count == 0, gate.hasEpisodes != true,
            !FileTable.exists(in: turn)
        {
            Self.remove(gate, in: &turn)
        } else {
            gate.list(in: &turn)
            turn.store(gate, as: Self.key)
        }
    }

    func expire(_ gate: Record, in turn: inout ActorTurn) throws(MeshError) {
        guard gate.running.isEmpty, let life = gate.timeToLive,
            !turn.postponeAfterJump("expire", notDueBefore: (gate.use?.last ?? 0) + life, Command.expire)
        else { return }
        try self.clear(gate, sharedEpisodes: gate.episodesSince != nil, in: &turn)
    }

    func expire(_ gate: Record, ifIdleFor milliseconds: UInt64, in turn: inout ActorTurn) throws(MeshError) {
        let used = max(gate.use?.last ?? 0, gate.mark?.time ?? turn.now)
        guard gate.running.isEmpty, gate.timeToLive == nil, used + milliseconds <= turn.now, MeshTime.deletionHold == 0
        else { return }
        try self.clear(gate, sharedEpisodes: gate.episodesSince != nil, in: &turn)
    }

    private static func remove(_ gate: Record, in turn: inout ActorTurn) {
        if let user = gate.user?.key ?? Self.user(ofFiles: turn.path) { turn.removeTrace(user: user) }
        for caller in gate.callers ?? [] { caller.remove(in: &turn) }
        gate.unlist(in: &turn)
        turn.removeState()
    }

    /// With `sharedEpisodes`, the logs of the agent and the user lose the session's episodes too.
    func clear(_ gate: Record, sharedEpisodes: Bool, in turn: inout ActorTurn) throws(MeshError) {
        gate.conversation.removeSegments(in: &turn)
        try FileTable.load(turn).release(in: &turn)
        // Logs of episodes have the same commands.
        if gate.hasEpisodes == true { turn.tell(SystemPath.episodes(ofSession: turn.path), Command.clear) }
        if gate.hasEpisodes == true, sharedEpisodes, let session = SessionPath(turn.path) {
            let command = SegmentActor.Command.forget(member: "session", value: session.name, since: gate.episodesSince)
            for log in session.sharedEpisodes(of: gate.user) { turn.tell(log, command) }
        }
        gate.updateCopy(in: &turn)
        turn.reply(gate.conversation.count > 0)
        Self.remove(gate, in: &turn)
    }
}

extension GateActor.Record {
    /// Episodes that are not `shared` with other sessions expire with this one.
    mutating func keepEpisodes(shared: Bool, at now: UInt64) {
        if shared {
            self.episodesSince = nil
        } else if self.hasEpisodes != true {
            self.episodesSince = now
        }
        self.hasEpisodes = true
    }
}
