internal import DequeModule
public import MeshCore
public import MeshRaft
internal import Synchronization

/// Gives a shard its turns on its executor, and does what they want. It decides nothing.
public final class ShardDriver<Lead: GroupLead>: Sendable {
    public typealias Input = ShardInput<Lead.Request>

    public enum Offer: Sendable { case taken, full }

    /// What may wait for a shard that is slow. Messages of other nodes beyond it are dropped, for Raft sends them again;
    /// requests of clients are refused; what the node itself tells its groups, answers of the disk and questions of the
    /// heartbeats are few and always taken.
    public struct Limits: Sendable {
        public var messagesMax = 16_384
        public var messageBytesMax = 64 << 20
        public var requestsMax = 65_536
        public init() {}
    }

    private struct Inbox: Sendable {
        var inputs: [Input] = []
        var urgent = UrgentInputs<Lead.Request>()
        var messages = 0
        var messageBytes = 0
        var requests = 0
        var isScheduled = false
        var isClosed = false
    }

    private struct Owned {
        var shard: Shard<Lead>
        /// Out of the inbox, for this turn and those after it.
        var waiting: Deque<Input> = []
        /// Half of the weight that was last taken out of the inbox.
        var share = 0
        /// The alarms that the executor has, the earliest last. None can be taken back, so none is set twice.
        var alarms: [Instant] = []
    }

    /// What ends a turn though more waits: so that the disk begins with some of it while the rest is worked on, and clients
    /// with their next requests. Without an end all that waits would go back and forth between shard and disk, in turns.
    private static var turnWeightMax: Int { 32 }
    /// A longer queue is worked off in halves, which share more frames, entries and fsyncs, if a half takes no longer than this.
    private static var longTurnMax: Duration { .milliseconds(2) }

    /// Rounds of answers at once and what they lead to in one turn; then others have theirs.
    private static var inlineRoundsMax: Int { 64 }

    private let inbox = Mutex(Inbox())
    /// Locked by the executor only, and by whoever looks at the status.
    private let owned: Mutex<Owned>
    private let limits: Limits
    private let executor: any ShardExecutor
    private let storage: any GroupStorage
    private let service: any ShardService<Lead.Request, Lead.Output>
    private let network: any PeerNetwork
    private let clock: @Sendable () -> Moment
    private let heartbeats: @Sendable (HeartbeatAnswerOfShard) -> Void
    private let dropped = Atomic<Int>(0)
    private let bursts = Mutex(BurstDetector())

    /// - Parameters:
    ///   - makeShard: called once; the shard is this driver's alone.
    ///   - heartbeats: takes the shard's part of the node's heartbeats.
    public init(
        _ makeShard: () -> sending Shard<Lead>, executor: any ShardExecutor, storage: any GroupStorage,
        network: any PeerNetwork, service: any ShardService<Lead.Request, Lead.Output>, limits: Limits = Limits(),
        clock: @escaping @Sendable () -> Moment, heartbeats: @escaping @Sendable (HeartbeatAnswerOfShard) -> Void
    ) {
        self.owned = Mutex(Owned(shard: makeShard()))
        self.executor = executor
        self.storage = storage
        self.network = network
        self.service = service
        self.limits = limits
        self.clock = clock
        self.heartbeats = heartbeats
    }

    /// What storage found of this shard's groups; before anything else.
    public func recover(_ found: [RecoveredGroup], marks: [GroupID: CommitMark] = [:]) {
        self.owned.withLock { $0.shard.recover(found, marks: marks, at: self.clock()) }
        _ = self.submit(.wake)
    }

    /// From any thread.
    ///
    /// - Parameter here: the turn may be taken before this returns. The caller holds no lock.
    @discardableResult
    public func submit(_ input: Input, here: Bool = false) -> Offer { self.submit(input, isOwed: false, here: here) }

    func submit(_ request: Lead.Request, to group: GroupID, from source: RequestSource) -> Offer {
        let input = Input.request(group, request)
        switch source {
        case .client: return self.submit(input, isOwed: false, here: true, mayWrite: true)
        case .other: return self.submit(input)
        case .reader:
            defer { self.bursts.withLock { $0.noteHandled(at: self.clock().now) } }
            return self.submit(input, here: self.bursts.withLock { $0.isAlone(at: self.clock().now) })
        }
    }

    /// `isOwed`: an answer that the shard waits for, and that nobody would repeat. It is taken whatever else waits; there are
    /// no more of them than the shard has asked for.
    private func submit(_ input: Input, isOwed: Bool, here: Bool = false, mayWrite: Bool = false) -> Offer {
        let offer = self.inbox.withLock { inbox -> (Offer, mustSchedule: Bool) in
            guard !inbox.isClosed else { return (.full, false) }
            if let input = inbox.urgent.extract(from: input) {
                guard isOwed || self.limits.admit(input, &inbox.messages, &inbox.messageBytes, &inbox.requests) else {
                    return (.full, false)
                }
                inbox.inputs.append(input)
            }
            defer { inbox.isScheduled = true }
            return (.taken, !inbox.isScheduled)
        }
        if case .full = offer.0 { self.dropped.add(1, ordering: .relaxed) }
        guard offer.mustSchedule else { return offer.0 }
        if here {
            if mayWrite {
                self.storage.lend { self.executor.executeHere { self.takeTurn() } }
            } else {
                self.executor.executeHere { self.takeTurn() }
            }
        } else {
            self.executor.execute { self.takeTurn() }
        }
        return offer.0
    }

    /// Looks at the shard between two turns.
    public func inspect<Result: Sendable>(_ body: (borrowing Shard<Lead>) -> Result) -> Result {
        self.owned.withLock { body($0.shard) }
    }

    /// Changes the shard between two turns. The next turn performs the effects.
    func update<Result: Sendable>(_ body: @Sendable (Shard<Lead>, Moment) -> Result) -> Result {
        let result = self.owned.withLock { body($0.shard, self.clock()) }
        self.submit(.wake)
        return result
    }

    /// Reads what lies on the disk of a group, with all that it has applied; beside the shard, whose own reads have numbers of
    /// their own.
    public func read(
        _ reads: [StateRead], of group: GroupID, done: @escaping @Sendable (GroupAnswer.Result) -> Void
    ) {
        let read: @Sendable () -> Void = {
            // One job yields one answer, so `done` is called once.
            self.storage.perform([GroupJob(group, .read(0, reads))]) { answers in
                for answer in answers {
                    // Whoever finds damage, the replica stops.
                    if case .damaged = answer.result { self.submit(.answers([answer])) }
                    done(answer.result)
                }
            }
        }
        // A shard that takes nothing any more writes nothing any more.
        if case .full = self.submit(.write(group, then: read)) { read() }
    }

    /// Nothing is taken any more.
    var isStopped: Bool { self.inbox.withLock { $0.isClosed } }

    /// Inputs that were not taken because too many waited.
    public var droppedCount: Int { self.dropped.load(ordering: .relaxed) }

    // MARK: Turns

    private func takeTurn() {
        let (turn, alarm, isLeft) = self.owned.withLock { owned in
            // What waits in the inbox is limited, so it stays there until its turn has come.
            let (urgent, inputs, isLeft) = self.takeInbox(if: owned.waiting.isEmpty)
            owned.waiting.append(contentsOf: inputs)
            if !inputs.isEmpty { owned.share = inputs.reduce(0) { $0 + $1.weight } / 2 }
            // Sampled after the inputs were taken from their queue.
            let moment = self.clock()
            for input in urgent { owned.shard.step(input, at: moment) }
            // The queue gets as much time as they took, or a starved node would do nothing but answer heartbeats.
            let fairEnd =
                urgent.isEmpty || owned.waiting.isEmpty ? nil : moment.now + (self.clock().now - moment.now) * 2
            let (share, longEnd) = (owned.share, moment.now + Self.longTurnMax)
            var weight = 0
            while weight < Self.turnWeightMax || weight < share && self.clock().now < longEnd
                || fairEnd.map({ self.clock().now < $0 }) == true,
                let input = owned.waiting.popFirst()
            {
                weight += input.weight
                owned.shard.step(input, at: moment)
            }
            for _ in 0..<Self.inlineRoundsMax {
                let outputs = owned.shard.takeOutputs()
                guard !outputs.isEmpty else { break }
                for input in self.service.perform(outputs) { owned.shard.step(input, at: moment) }
            }
            let turn = owned.shard.finish(at: moment)
            return (turn, self.arm(&owned, at: moment), isLeft || !owned.waiting.isEmpty)
        }
        self.perform(turn)
        // After the frames and the disk's jobs, because setting an alarm from another thread wakes the loop.
        if let alarm { self.executor.execute(at: alarm) { self.submit(.wake) } }
        if isLeft { self.schedule() }
    }

    private func takeInbox(if isWanted: Bool) -> (urgent: [Input], [Input], isLeft: Bool) {
        self.inbox.withLock { inbox in
            inbox.isScheduled = false
            let urgent = inbox.urgent.take()
            guard isWanted else { return (urgent, [], !inbox.inputs.isEmpty) }
            let inputs = inbox.inputs
            let isClosed = inbox.isClosed
            inbox = Inbox()
            inbox.isClosed = isClosed
            return (urgent, inputs, false)
        }
    }

    /// Another turn, unless one is to come already.
    private func schedule() {
        let mustSchedule = self.inbox.withLock { inbox in
            defer { inbox.isScheduled = true }
            return !inbox.isScheduled
        }
        if mustSchedule { self.executor.execute { self.takeTurn() } }
    }

    /// Returns the alarm that the caller must set, if a new one is needed.
    private func arm(_ owned: inout Owned, at moment: Moment) -> Instant? {
        while let alarm = owned.alarms.last, alarm <= moment.now { owned.alarms.removeLast() }
        let due = owned.shard.nextWake
        // At once, which leaves the alarm as it is.
        guard due > moment.now else {
            self.executor.execute { self.submit(.wake) }
            return nil
        }
        guard due < owned.alarms.last ?? .distantFuture else { return nil }
        owned.alarms.append(due)
        return due
    }

    /// First what takes longest: the disks of the others, then the own one, which writes meanwhile.
    private func perform(_ turn: Shard<Lead>.Turn) {
        for (node, frame) in turn.frames { _ = self.network.send([frame], to: node) }
        if !turn.jobs.isEmpty {
            self.storage.perform(turn.jobs) { [weak self] answers in self?.submit(answers) }
        }
        for follower in turn.followers { follower() }
        for answer in turn.heartbeats { self.heartbeats(answer) }
        if !turn.roles.isEmpty { self.service.changed(turn.roles) }
        if !turn.results.isEmpty { self.service.done(turn.results) }
        if !turn.strays.isEmpty { self.service.strayed(turn.strays) }
        guard !turn.outputs.isEmpty else { return }
        for input in self.service.perform(turn.outputs) { _ = self.submit(input, isOwed: true) }
    }

    /// So many answers at once are load: then the disk's thread has more to do than turns.
    private static var answersOfOne: Int { 2 }

    /// From a thread of the disk, in parts that turns can end between. What is told before the fsync must not hold it up.
    private func submit(_ answers: [GroupAnswer]) {
        let mayBorrow =
            answers.count <= Self.answersOfOne && !self.storage.isAwaited
            && !answers.contains { if case .applied = $0.result { true } else { false } }
        var rest = answers[...]
        while !rest.isEmpty {
            let part = Array(rest.prefix(Self.turnWeightMax))
            rest = rest.dropFirst(part.count)
            _ = self.submit(.answers(part), here: mayBorrow)
        }
    }

    // MARK: Ending

    /// Hands over what is led here; `isDrained` tells when nothing is left that others could lead.
    public func drain() { _ = self.submit(.drain) }
    public var isDrained: Bool { self.owned.withLock { $0.shard.leaderships.withOthers.isEmpty } }

    /// Everybody who waits is told, and nothing more is taken.
    public func stop() {
        _ = self.submit(.stop)
        self.inbox.withLock { $0.isClosed = true }
    }
}

extension ShardDriver.Limits {
    fileprivate func admit(
        _ input: ShardDriver.Input, _ messages: inout Int, _ bytes: inout Int, _ requests: inout Int
    ) -> Bool {
        switch input {
        case .messages(let batch, _):
            guard messages < self.messagesMax, bytes < self.messageBytesMax else { return false }
            messages += batch.count
            bytes += batch.reduce(0) { $0 + $1.weight }
        case .request(_, let request) where Lead.mayRefuse(request):
            guard requests < self.requestsMax else { return false }
            requests += 1
        case .request, .answers, .heartbeats, .suspected, .place, .command, .write, .drain, .stop, .wake: break
        }
        return true
    }
}

extension ShardInput {
    /// How much of a turn it takes.
    fileprivate var weight: Int {
        switch self {
        case .messages(let messages, _): messages.count
        case .answers(let answers): answers.count
        default: 1
        }
    }
}

extension RaftMessage {
    /// About what it takes in memory.
    fileprivate var weight: Int {
        switch self.body {
        case .append(let append): append.entries.reduce(64) { $0 + $1.byteCount }
        case .snapshotChunk(let chunk): chunk.bytes.count
        default: 64
        }
    }
}
