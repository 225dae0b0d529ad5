internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// The runs that an actor's turn starts.
enum TurnStarts {
    struct Origin {
        var spec: WorkerActorSpec
        var message: MessageID
        /// The worker's key is not an admin's.
        var isRestricted: Bool
    }

    /// The messages that start the runs of an answer's `start`.
    static func sendings(
        _ list: [UInt8], of origin: Origin, at path: ActorPath
    ) throws(TurnFailure) -> [TurnAnswer.Sending] {
        throw .invalidAnswer("this node cannot start runs from a turn")
    }
}
