package import MeshAPI
internal import MeshCore

extension Span {
    private static let actorType = "meshnode.actor.type"

    /// The span of an actor's turn. A refusal is the actor's answer, so it has an `error.type` but has not failed.
    package init(_ turn: EndedTurn, trace: String, id: String, endingAt end: UInt64, withContent: Bool) {
        self.trace = trace
        self.id = id
        self.parent = turn.parent
        self.name = turn.method.isEmpty ? "turn \(turn.actor)" : "turn \(turn.actor).\(turn.method)"
        self.start = end - min(end, UInt64(clamping: turn.duration.nanoseconds / 1_000_000))
        self.end = end
        self.set(Self.actorType, turn.actor)
        self.set("meshnode.actor.path", turn.path.description)
        self.set("meshnode.actor.method", turn.method.isEmpty ? nil : turn.method)
        self.set("meshnode.message.id", turn.message.description)
        self.set("meshnode.turn.outcome", turn.outcome.rawValue)
        self.set(turn.error.map { AgentError($0.code, $0.message) }, withContent: withContent)
        if turn.outcome == .refused { self.failure = nil }
    }

    package var isOfTurn: Bool { self.attributes[Self.actorType] != nil }
}
