public import MeshCore

/// Where the memory, the queues and the timeout of a lead end.
public struct LeadLimits: Sendable {
    /// Messages waiting in the partition, those under way to the log included.
    public var messagesMax = 1_000_000
    public var messageBytesMax = 4 << 30
    /// Taken and not proposed yet.
    public var arrivalBytesMax = 8 << 20
    /// The maximum number of messages held back for one actor whose turn is about to start.
    /// Further messages are queued through the log.
    public var arrivalsPerActorMax = 256
    /// Bodies of waiting messages kept in memory: of one actor, and together.
    public var tailMax = 64
    public var tailBytesMax = 256 << 10
    public var tailsBytesMax = 8 << 20
    /// With more than this in memory, mailboxes are read from the disk in small portions.
    public var readAheadBytesMax = 512 << 10
    /// Ephemeral messages, which are nowhere else.
    public var ephemeralPerActorMax = 1_024
    public var ephemeralBytesMax = 8 << 20
    /// Requesters that wait for an answer; of one message; and for how long at most.
    public var waitersMax = 100_000
    public var waitersPerMessageMax = 64
    public var waitLimit = Duration.seconds(3_600)

    /// One entry, unless a single command is larger.
    public var entryBytesMax = 256 << 10
    /// With more, hundreds of senders would stand still while the replicas write one entry.
    public var entryCommandsMax = 128
    /// So many commands at once have two entries that take turns, if the work on all of them, with this for each, takes longer than a
    /// commit; others share one.
    public var alternatingMin = 16
    public var workTime = Duration.microseconds(40)
    /// Entries proposed and not applied.
    public var entriesInFlightMax = 8
    /// So long after the last one an entry that is not full waits for those before it. Nearby replicas answer sooner, and far ones
    /// should not be waited for.
    public var gatheringMax = Duration.milliseconds(5)
    /// Senders that were answered together are expected back within this, and this for each.
    public var returnTime = (base: Duration.microseconds(100), each: Duration.microseconds(10))
    /// Turns of one activation that are run and not applied.
    public var turnsAheadMax = 64
    /// Turns of one actor's methods that are ordered and not reported, while each takes less than `quickTurn`.
    public var windowMax = 32
    public var quickTurn = Duration.milliseconds(50)
    /// Calls of methods are stored once their actor has ended no turn for this long. A larger call is always stored,
    /// because it might not fit into one entry with its turn.
    public var unstoredMax = Duration.milliseconds(100)
    public var earlyCallBytesMax = 64 << 10
    /// Turns ordered and not reported: inline, and elsewhere.
    public var inlineTurnsMax = 64
    public var hostedTurnsMax = 1_024
    /// Live activations of one partition. While others wait for a place, one gives its own up after so many turns.
    /// The node's limit ends idle ones much earlier.
    public var activationsMax = 8_192
    public var turnsPerPlace: UInt64 = 64
    /// An activation without messages ends after this.
    public var idleAfter = Duration.seconds(300)
    /// An inline one ends up to this much earlier if another ends then, so that their releases share an entry.
    public var earlyReleaseMax = Duration.seconds(10)
    /// Actors looked at in one step, so that no step takes long.
    public var actorsPerStep = 256
    /// State of one actor that an activation can hold.
    public var stateKeysMax = 1_024
    public var stateBytesMax = 16 << 20
    /// What one turn may change, send and tell, together.
    public var turnBytesMax = 1 << 20
    /// And the names of it: both together fit an entry of the log.
    public var turnNameBytesMax = 512 << 10

    /// Retry-after of what is refused: because something is full, and because the leader is elsewhere or about to be.
    public var overloadPause = Duration.seconds(1)
    public var leaderPause = Duration.milliseconds(50)
    /// Between attempts to find a host or to read what could not be read.
    public var placementPause = Duration.seconds(1)
    /// An actor that waits for a worker or for a place on this node is woken, so it asks by itself only this often.
    public var unservedPause = Duration.seconds(300)
    /// So is one whose message no worker can take. It pauses longer after so many tries.
    public var postponed = (quickTries: 15, pause: Duration.seconds(30))
    /// After a message has expired in a worker's backlog, operators are warned of backlogs for this long.
    public var backlogHarmLasts = Duration.seconds(10)
    /// Nobody has named a host: ask again.
    public var placementTimeout = Duration.seconds(5)
    /// How often a host on another node is asked for its turn, and for how long it may say nothing.
    public var hostCheckInterval = Duration.seconds(2)
    public var hostSilenceMax = Duration.seconds(10)

    /// Messages and bytes in one delivery to another partition, and deliveries to one that are not answered.
    public var deliveryCountMax = 256
    public var deliveryBytesMax = 256 << 10
    /// Not answered for so long: deliver again.
    public var deliveryTimeout = Duration.seconds(1)
    /// Messages that wait for one other partition; past it the actors that send there pause.
    public var outboxMax = 10_000
    /// How long an answer `full` holds before the source asks again.
    public var fullPause = Duration.seconds(1)

    /// How long the own clock alone is believed when it says that no timer is due.
    public var clockTimeout = Duration.seconds(10)

    /// An entry of its own, so that keys expire though nobody sends anything.
    public var tickInterval = Duration.seconds(60)

    /// For tests only.
    public var planted = Planted<PartitionFlaw>()
    public var buggify = Buggify.off

    public init() {}
}
