public import MeshCore
public import MeshRaft

/// The replicated state of one partition: mailboxes, actors' state, grants, outbox, deduplication, timers, dead letters.
///
/// It changes only by applying entries, on every replica alike. Applying refuses duplicates and stale turns, nothing else:
/// limits are the leader's, who knows what is under way. In memory are the actors that have waiting messages, a few others,
/// and counters; messages, values, timers and idempotency keys are on the disk, read only where a command cannot be
/// judged without. So a mailbox with a million messages costs what one with ten does.
public struct PartitionState: ReplicatedState {
    public typealias Outcome = EntryOutcome

    public let partition: Partition
    let rules: PartitionRules
    public internal(set) var totals = PartitionTotals()
    var actors: ActorTable
    var sessions = SessionTable()
    var outboxes: [Partition: OutboxStream] = [:]
    var inboxes: [Partition: InboxStream] = [:]
    var deadLetters = DeadLetterTable()
    var longReplies = LongReplyTable()
    var lifeFlags = LifeFlags()
    var recent: RecentOutcomes
    var slotMemory: SlotMemory
    var buffer = WriteBuffer()
    /// When the first page of idempotency keys is due to be forgotten; nil if that was not read yet.
    var firstPageExpires: UInt64?
    /// Batches that `missing` has decoded and `apply` has not seen. Never walked.
    private var decoded: [LogIndex: Result<CommandBatch, WireError>] = [:]
    #if DEBUG
        /// The last number that this replica has given to a message in each outbox.
        var lastOutboxNumbers: [Partition: UInt64] = [:]
    #endif

    public init(partition: Partition, rules: PartitionRules = PartitionRules()) {
        self.partition = partition
        self.rules = rules
        self.actors = ActorTable(idleMax: rules.idleActorsInMemory)
        self.recent = RecentOutcomes(bytesMax: rules.recentOutcomeBytes)
        self.slotMemory = SlotMemory(bytesMax: rules.slotBytesInMemory)
    }

    // MARK: What the leader looks at

    /// Nil if the actor is not in memory: then it has no waiting message, and its record, if it has one, is under
    /// `PartitionKeys.actor(_, isBusy: false)`.
    public func actor(_ path: ActorPath) -> ActorRecord? { self.actors.peek(path) }
    /// Sorted; takes as long as there are actors in memory.
    public var busyActors: [ActorPath] { self.actors.busy }
    public func outbox(to destination: Partition) -> OutboxStream? { self.outboxes[destination] }
    /// Partitions that have not taken all of their messages, in order.
    public var waitingOutboxes: [Partition] { self.outboxes.filter { $0.value.count > 0 }.keys.sorted() }
    public func inbox(from source: Partition) -> InboxStream? { self.inboxes[source] }
    public var sessionCount: Int { self.sessions.count }
    public func session(_ id: SessionID) -> UInt64? { self.sessions[id]?.highest }
    public var deadLetterCount: Int { self.deadLetters.count }
    /// Numbers of those behind one, of paths that begin with a text, in order.
    public func deadLetters(after number: UInt64?, prefix: String, limit: Int) -> [UInt64] {
        self.deadLetters.numbers(after: number, prefix: prefix, limit: limit)
    }
    /// Returns the actor path of each given dead letter, omitting those that do not exist.
    public func pathsOfDeadLetters(_ numbers: [UInt64]) -> [UInt64: ActorPath] {
        numbers.reduce(into: [:]) { paths, number in paths[number] = self.deadLetters.find(number)?.path }
    }
    public var deadLetterBytes: UInt64 { self.deadLetters.byteCount }
    /// Returns the outcome of a recently finished message.
    public func outcome(of message: MessageID) -> MeshCore.Outcome? { self.recent[message] }

    // MARK: Applying

    public mutating func apply(_ entries: [LogEntry], into batch: inout StateBatch) -> [EntryOutcome] {
        let outcomes = entries.map { self.apply($0) }
        self.buffer.forgetLearned()
        self.slotMemory.age(by: self.totals)
        return outcomes
    }

    public var applied: LogIndex? { self.totals.applied }
    public var unflushedBytes: Int { self.buffer.byteCount }

    public mutating func flush(into batch: inout StateBatch) {
        self.actors.flush(into: &self.buffer)
        self.sessions.flush(into: &self.buffer)
        self.buffer.put(PartitionKeys.totals, self.totals.encoded())
        self.buffer.drain(into: &batch)
    }

    private mutating func apply(_ entry: LogEntry) -> EntryOutcome {
        precondition(
            entry.index == self.totals.applied + 1,
            "entry \(entry.index) after entry \(self.totals.applied) of partition \(self.partition.index)")
        self.totals.applied = entry.index
        #if DEBUG
            // Comparing the changes costs the same for any number of mailboxes, and does not depend on stored totals.
            let before = self.totals.sums
            self.actors.growth = MailboxSums()
            defer {
                assert(
                    self.totals.sums - before == self.actors.growth,
                    "entry \(entry.index) changes the totals of \(self.partition) by \(self.totals.sums - before), "
                        + "but its mailboxes by \(self.actors.growth)")
            }
        #endif
        guard entry.kind == .command else { return EntryOutcome(index: entry.index, result: .nothing) }
        switch self.takeBatch(of: entry) {
        case .failure(let error): return EntryOutcome(index: entry.index, result: .refused(error))
        case .success(let commands):
            var entry = AppliedEntry(
                index: entry.index, incarnation: commands.incarnation, wallClock: commands.wallClock)
            self.passTime(by: commands.elapsed, to: commands.wallClock)
            var outcomes: [CommandOutcome] = []
            outcomes.reserveCapacity(commands.commands.count)
            for (place, command) in commands.commands.enumerated() {
                entry.command = UInt16(place)
                outcomes.append(self.keepingEvents(of: command, in: &entry) { $0.apply(command, of: &$1) })
            }
            self.keepKeys(of: entry)
            var outcome = EntryOutcome(
                index: entry.index, result: .commands(outcomes), queued: entry.queued, armed: entry.armed)
            outcome.endedLives = entry.endedLives
            return outcome
        }
    }

    private mutating func apply(_ command: PartitionCommand, of entry: inout AppliedEntry) -> CommandOutcome {
        switch command {
        case .enqueue(let enqueue): return .enqueue(self.enqueue(enqueue, of: &entry).outcome)
        case .grant(let path, let grant): return .grant(self.grant(grant, to: path, of: entry))
        case .turn(let turn): return .turn(self.turnOfLife(turn, of: &entry))
        case .enqueueAndTurn(let enqueue, let outcome, let turn):
            let (accepted, consumption) = self.enqueue(enqueue, of: &entry)
            guard var consumption else {
                self.end(turn, entry)
                return .enqueueAndTurn(accepted, .refused(.notEnqueued))
            }
            consumption.outcome = outcome
            var turn = turn
            turn.consumed.append(consumption)
            let applied = self.turnOfLife(turn, of: &entry)
            if self.rules.planted(.messageGoesWithTurn), case .refused = applied {
                self.drop(consumption, of: turn.path)
            }
            return .enqueueAndTurn(accepted, applied)
        case .fail(let failure): return self.fail(failure, of: &entry)
        case .release(let release): return .release(self.release(release))
        case .tidy(let path, let tidying):
            self.tidy(tidying, of: path)
            return .release(true)
        case .deliver(let delivery): return .delivery(self.deliver(delivery, of: &entry))
        case .outboxAck(let ack): return .outboxAck(self.acknowledge(ack))
        case .openSession: return .session(self.openSession(of: entry))
        case .timerFired(let fired):
            guard let ending = fired.ending else { return .timer(self.fire(fired, of: &entry)) }
            return self.endDelayed(fired.timer, of: fired.path, with: ending, entry: &entry)
        case .deadLetters(.replay(let path, let numbers)):
            return .deadLetters(self.replay(numbers, to: path, of: &entry))
        case .deadLetters(.purge(let numbers)): return .deadLetters(self.purge(numbers))
        case .deadLetters(.purgeClosing(let numbers, let closings)):
            return self.purge(numbers, closing: closings, of: &entry)
        }
    }

    public mutating func written(through index: LogIndex) {}

    // MARK: Decoding

    /// Decodes an entry that `apply` will see next, once, however often it is asked what it needs.
    mutating func decode(_ entry: LogEntry) -> Result<CommandBatch, WireError> {
        if let known = self.decoded[entry.index] { return known }
        let batch = Result { () throws(WireError) in try CommandBatch(decoding: entry.payload) }
        self.decoded[entry.index] = batch
        return batch
    }

    private mutating func takeBatch(of entry: LogEntry) -> Result<CommandBatch, WireError> {
        let batch =
            self.decoded.removeValue(forKey: entry.index)
            ?? Result { () throws(WireError) in try CommandBatch(decoding: entry.payload) }
        if case .failure(let error) = batch, CommandBatch.isFromNewerNode(entry.payload, failingWith: error) {
            // Unlike a precondition, this prints its message in an optimized build too.
            fatalError(
                "entry \(entry.index) of partition \(self.partition.index) was written by a newer meshnode (\(error)); "
                    + "upgrade this node")
        }
        return batch
    }
}

/// The entry that is being applied.
struct AppliedEntry {
    let index: LogIndex
    let incarnation: GroupIncarnation
    let wallClock: UInt64
    /// Which of its commands.
    var command: UInt16 = 0
    /// The position after that command, if it is a turn that `needsPosition`.
    var position: EventPosition?
    var endedLives: [ActorPath] = []
    var queued: [QueuedMessage] = []
    var armed: [ArmedTimer] = []
    /// Idempotency keys that it brought.
    var newKeys: [Fingerprint] = []
    var hasSlots = false

    var token: FencingToken { FencingToken(incarnation: self.incarnation, index: self.index) }
}
