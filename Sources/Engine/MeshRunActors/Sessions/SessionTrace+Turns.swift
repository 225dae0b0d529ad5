internal import MeshCore
package import MeshJournal
package import MeshStore

extension ActorTurn {
    /// Lets an erasure of the user with this key find the actor.
    package mutating func trace(user: String) {
        self.write([0x31], toPartition: IndexPrefix.user(user) + self.path.description)
    }

    package mutating func removeTrace(user: String) {
        self.write(nil, toPartition: IndexPrefix.user(user) + self.path.description)
    }
}

extension SessionTrace {
    package func add(in turn: inout ActorTurn) { turn.trace(user: self.key) }

    package func remove(in turn: inout ActorTurn) { turn.removeTrace(user: self.key) }
}

extension GateActor.Record {
    /// Call it before the session gets something from a run with these `RunTags.callers`, or from a put.
    mutating func noteFilling(for callers: [SessionTrace], in turn: inout ActorTurn) {
        guard self.callers != nil || !callers.isEmpty else { return }
        if self.callers == nil, self.conversation.count == 0, !FileTable.exists(in: turn) {
            for caller in callers { caller.add(in: &turn) }
            self.callers = callers
            return
        }
        let known = self.callers ?? []
        for caller in known where !callers.contains(caller) { caller.remove(in: &turn) }
        let common = known.filter(callers.contains)
        self.callers = common.isEmpty ? nil : common
    }
}
