public import MeshCore

/// What the lead of a partition has counted since its replica began here; it only goes up.
public struct LeadTally: Hashable, Sendable {
    /// Messages taken into a mailbox, or in hand if they are ephemeral.
    public var accepted: UInt64 = 0
    public var processed: UInt64 = 0
    /// Turns whose commit could wait for the next entry.
    public var deferred: UInt64 = 0
    /// Processed, and the answer was an error.
    public var failed: UInt64 = 0
    /// Failed turns whose message is tried again.
    public var retried: UInt64 = 0
    /// Consumed without a turn, because their deadline had passed.
    public var expired: UInt64 = 0
    public var deadLetters: UInt64 = 0
    public var refused: [MeshError.Code: UInt64] = [:]

    public init() {}

    mutating func ended(_ outcome: Outcome) {
        self.processed += 1
        if case .failed = outcome { self.failed += 1 }
    }
}

/// What a lead tells its node: what went wrong with a message, for the log, and what watchers and listeners wait for.
public enum LeadNote: Hashable, Sendable {
    /// A turn of a watched actor was applied.
    case changed(ActorPath)
    case emitted(ActorPath, EventBatch)
    case lifeEnded(ActorPath)
    case retried(ActorPath, MessageID, attempts: Int, reason: String)
    case deadLetter(ActorPath, MessageID, reason: String)
    /// The handler answered with an error, and no sender waits for the answer.
    case unheardError(ActorPath, MessageID, reason: String, isDeadLetter: Bool)
}
