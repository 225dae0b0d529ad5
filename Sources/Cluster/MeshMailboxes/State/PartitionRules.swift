public import MeshCore

/// The numbers that applying depends on. All replicas must have the same, so a change is a new version of log entries; they
/// are no settings of a node.
public struct PartitionRules: Sendable {
    /// Log time, in milliseconds, for which an idempotency key is remembered: always, and while there is room.
    public var keyRetentionMin: UInt64 = 3_600_000
    public var keyRetention: UInt64 = 24 * 3_600_000
    /// Log time, in milliseconds, after which a slot in use moves to a new page. Its page is kept longer by as much.
    public var slotRenewal: UInt64 = 3_600_000
    /// Milliseconds for which the values are kept that a migration has replaced.
    public var savedRetention: UInt64 = 30 * 86_400_000
    public var keysMax: UInt64 = 1 << 20
    /// Log time, in milliseconds, for which a session is remembered at least after its last use.
    public var sessionRetention: UInt64 = 3_600_000
    public var sessionsMax = 4_096
    /// The maximum size of a reply in the record of an idempotency key.
    public var keptReplyBytesMax = 4_096
    /// The total size of the longer replies. The oldest give way to new ones.
    public var longReplyBytesMax: UInt64 = 16 << 20
    /// Each `DeadLetterRecord.Quota` has these two limits to itself.
    public var deadLettersMax = 1_000
    public var deadLetterBytesMax: UInt64 = 16 << 20
    /// Gaps in one lane of a mailbox: how far out of order a reentrant actor may consume.
    public var gapsMax = 256
    /// Messages of one actor that were tried and wait for another attempt.
    public var trialsMax = 32
    public var grantsWithoutTurnMax: UInt8 = 3
    /// What one entry may clear away, so that no entry takes long because many before it were busy.
    public var pagesPerEntry = 2
    public var sessionsPerEntry = 8

    /// These concern the memory of one replica only. A node has up to 256 replicas, and every run is an actor.
    public var idleActorsInMemory = 256
    public var recentOutcomeBytes = 1 << 20
    public var slotBytesInMemory = 512 << 10

    /// For tests only.
    public var planted = Planted<PartitionFlaw>()
    /// False lets a flaw pass the assertions, so that the simulator's own checks have to find it.
    public var checksInvariants = true

    public init() {}

    /// How much earlier than at their time keys are forgotten when there are so many.
    func haste(withKeys count: UInt64) -> UInt64 {
        guard count >= self.keysMax - self.keysMax / 8, self.keyRetention > self.keyRetentionMin else { return 0 }
        return self.keyRetention - self.keyRetentionMin
    }
}
