public import MeshCore
public import MeshRaft

/// One of the shards of a node.
public struct ShardID: WordHashable, Comparable, Sendable {
    public var number: Int

    public init(_ number: Int) { self.number = number }

    public var hashWord: UInt64 { UInt64(truncatingIfNeeded: self.number) }

    public static func < (left: ShardID, right: ShardID) -> Bool { left.number < right.number }
}

/// What the heartbeats of a node ask of each shard.
public enum HeartbeatQuestion: Sendable {
    /// What the shard leads on that node; answered by `contribution`.
    case contribute(to: NodeID, stamp: Instant)
    /// That node's claims on groups of the shard; answered by `renewal`. Groups that sleep under it are renewed too, before
    /// anybody knows whether the hashes agree: a promise too many costs a later election, one too few a lease.
    case renew(by: NodeID, stamp: Instant, [LeaderClaim], wall: UInt64)
    /// The hashes do not agree: what sleeps under that node relies on them no longer.
    case disagree(with: NodeID)
    /// What that node renewed of a heartbeat. `sleepersAgree` is nil for a shard that was left out of it.
    case answered(by: NodeID, stamp: Instant, [GroupID], [HeartbeatAnswer.Deposition], sleepersAgree: Bool?)
    /// Nothing was heard from that node for too long.
    case silent(NodeID)
    /// Timeouts that concern that node are stretched by this factor from now on.
    case slowness(Int, of: NodeID)

    /// Whether a shard that has not got to `earlier` yet may skip it for this one.
    func supersedes(_ earlier: HeartbeatQuestion) -> Bool {
        switch (self, earlier) {
        case (.contribute(let node, _), .contribute(let other, _)),
            (.renew(let node, _, _, _), .renew(let other, _, _, _)),
            (.answered(let node, _, _, _, _), .answered(let other, _, _, _, _)),
            (.disagree(let node), .disagree(let other)), (.silent(let node), .silent(let other)),
            (.slowness(_, let node), .slowness(_, let other)):
            node == other
        default: false
        }
    }
}

/// What a shard tells the heartbeats of its node.
public enum HeartbeatAnswerOfShard: Sendable {
    /// `asleep` is the hash of `sleeping`.
    case contribution(
        to: NodeID, stamp: Instant, awake: [LeaderClaim], asleep: ClaimHash, sleeping: [LeaderClaim] = [])
    case renewal(
        by: NodeID, stamp: Instant, renewed: [GroupID], deposed: [HeartbeatAnswer.Deposition], asleep: ClaimHash)
    /// The nodes that have replicas of the shard's groups.
    case neighbours([NodeID])
}

/// What came out of one turn of a node's heartbeats: all for one node together, and all for one shard.
public struct HeartbeatTurn: Sendable {
    public private(set) var frames: [(node: NodeID, frames: [PeerFrame])] = []
    public private(set) var questions: [(shard: ShardID, questions: [HeartbeatQuestion])] = []
    /// Frames that did not parse.
    public private(set) var malformed = 0

    public init(_ effects: [HeartbeatHub.Effect]) {
        for effect in effects {
            switch effect {
            case .send(let frame, let node):
                if let place = self.frames.firstIndex(where: { $0.node == node }) {
                    self.frames[place].frames.append(frame)
                } else {
                    self.frames.append((node, [frame]))
                }
            case .ask(let shard, let question):
                if let place = self.questions.firstIndex(where: { $0.shard == shard }) {
                    self.questions[place].questions.append(question)
                } else {
                    self.questions.append((shard, [question]))
                }
            case .malformed: self.malformed += 1
            }
        }
    }
}

/// The heartbeats of a node: one message per pair of nodes and interval for all groups of all shards.
///
/// Each shard is asked for its part and has a short time to answer; for a busy shard its previous claims are repeated.
/// Delays of either node stretch the timeouts. A value like the rest: the driver carries questions to shards and frames to nodes.
public struct HeartbeatHub: Sendable {
    public enum Input: Sendable {
        case wake
        case frame([UInt8], from: NodeID)
        case shard(ShardID, HeartbeatAnswerOfShard)
    }

    public enum Effect: Sendable {
        case send(PeerFrame, to: NodeID)
        case ask(ShardID, HeartbeatQuestion)
        case malformed(from: NodeID)
    }

    /// A heartbeat in the making, to or from a node.
    private struct Round: Sendable {
        var node: NodeID
        var stamp: Instant
        var deadline: Instant
        var waiting: [ShardID]
        var heartbeat: Heartbeat
        /// nil: the heartbeat is ours; otherwise this is the answer to theirs.
        var answer: HeartbeatAnswer?
        var asleep = ClaimHash()
        var sleeping: [ShardID] = []
        var hasContributors = false
    }

    /// How long a shard may take over its part.
    static let waitLimit = Duration.milliseconds(30)
    /// How long an answer waits for a shard. A late answer tells the leader that this node is slow; an incomplete one
    /// would tell it that its groups have no follower here.
    private static let answerTimeout = Duration.seconds(2)
    /// Rounds under way and heartbeats not answered; of a peer that never answers the oldest go first.
    private static let roundsMax = 4_096

    private let boot: UInt64
    private let shards: [ShardID]
    private let shardOf: @Sendable (GroupID) -> ShardID
    private var beats = NodeHeartbeats()
    private var rounds: [Round] = []
    /// Which shards had sleeping groups in a heartbeat that was sent, latest last.
    private var sent: [(node: NodeID, stamp: Instant, sleeping: [ShardID])] = []
    private var neighbours: [ShardID: [NodeID]] = [:]
    private var disagreeing: Set<NodeID> = []
    private var peers: [NodeID: HeartbeatPeer] = [:]

    public init(boot: UInt64, shards: [ShardID], shardOf: @escaping @Sendable (GroupID) -> ShardID) {
        self.boot = boot
        self.shards = shards.sorted()
        self.shardOf = shardOf
    }

    public var nextWake: Instant {
        self.rounds.reduce(self.beats.nextWake) { min($0, $1.deadline) }
    }

    public mutating func step(_ input: Input, at moment: Moment, into effects: inout [Effect]) {
        switch input {
        case .wake: self.wake(at: moment, into: &effects)
        case .frame(let bytes, let node): self.receive(bytes, from: node, at: moment, into: &effects)
        case .shard(let shard, .neighbours(let nodes)):
            self.neighbours[shard] = nodes
            self.follow(Set(self.shards.flatMap { self.neighbours[$0] ?? [] }), at: moment, into: &effects)
        case .shard(let shard, .contribution(let node, let stamp, let awake, let asleep, let sleeping)):
            self.peers[node]?.keep(awake: awake, sleeping: sleeping, of: shard, at: moment.now)
            self.answered(shard, node, stamp, isOurs: true, at: moment, into: &effects) { round in
                for claim in awake { round.heartbeat.add(claim, isAsleep: false) }
                round.asleep.add(asleep)
                if asleep != ClaimHash() { round.sleeping.append(shard) }
            }
        case .shard(let shard, .renewal(let node, let stamp, let renewed, let deposed, let asleep)):
            self.answered(shard, node, stamp, isOurs: false, at: moment, into: &effects) { round in
                round.answer?.renewed += renewed
                round.answer?.deposed += deposed
                round.asleep.add(asleep)
            }
        }
    }

    private mutating func follow(_ nodes: Set<NodeID>, at moment: Moment, into effects: inout [Effect]) {
        self.beats.follow(nodes.sorted(), at: moment.now)
        for node in self.peers.keys.sorted() where !nodes.contains(node) {
            guard self.peers.removeValue(forKey: node)?.toldFactor != 1 else { continue }
            for shard in self.shards { effects.append(.ask(shard, .slowness(1, of: node))) }
        }
        for node in nodes where self.peers[node] == nil { self.peers[node] = HeartbeatPeer() }
    }

    /// Passes a change of that node's slowness on.
    private mutating func tellSlowness(of node: NodeID, at moment: Moment, into effects: inout [Effect]) {
        guard let factor = self.peers[node]?.slowness.factor(at: moment.now), factor != self.peers[node]?.toldFactor
        else { return }
        self.peers[node]?.toldFactor = factor
        self.beats.setSlowness(factor, of: node)
        for shard in self.shards { effects.append(.ask(shard, .slowness(factor, of: node))) }
    }

    private mutating func wake(at moment: Moment, into effects: inout [Effect]) {
        // A node that wakes late has not read its streams either, so it must not blame its peers.
        let late = moment.now - min(self.beats.nextWake, moment.now)
        for node in self.peers.keys.sorted() {
            self.peers[node]?.noteDelay(late, at: moment.now)
            self.tellSlowness(of: node, at: moment, into: &effects)
        }
        for node in self.beats.fallenSilent(at: moment.now) {
            for shard in self.shards(sharingWith: node) { effects.append(.ask(shard, .silent(node))) }
        }
        for node in self.beats.due(at: moment.now) { self.beat(node, at: moment, into: &effects) }
        for place in self.rounds.indices.reversed() where self.rounds[place].deadline <= moment.now {
            self.conclude(self.rounds.remove(at: place), at: moment, into: &effects)
        }
    }

    /// The others have nothing to say to that node, and nothing to hear of it.
    private func shards(sharingWith node: NodeID) -> [ShardID] {
        self.shards.filter { self.neighbours[$0]?.contains(node) ?? false }
    }

    private mutating func beat(_ node: NodeID, at moment: Moment, into effects: inout [Effect]) {
        let shards = self.shards(sharingWith: node)
        self.begin(node, Heartbeat(stamp: moment.now), of: shards, answer: nil, at: moment)
        for shard in shards { effects.append(.ask(shard, .contribute(to: node, stamp: moment.now))) }
    }

    private mutating func begin(
        _ node: NodeID, _ heartbeat: Heartbeat, of shards: [ShardID], answer: HeartbeatAnswer?, at moment: Moment
    ) {
        let waitLimit = answer == nil || shards.isEmpty ? Self.waitLimit : Self.answerTimeout
        self.rounds.append(
            Round(
                node: node, stamp: heartbeat.stamp, deadline: moment.now + waitLimit, waiting: shards,
                heartbeat: heartbeat, answer: answer))
        if self.rounds.count > Self.roundsMax { self.rounds.removeFirst() }
    }

    private mutating func answered(
        _ shard: ShardID, _ node: NodeID, _ stamp: Instant, isOurs: Bool, at moment: Moment,
        into effects: inout [Effect], _ body: (inout Round) -> Void
    ) {
        let place = self.rounds.firstIndex {
            $0.node == node && $0.stamp == stamp && ($0.answer == nil) == isOurs
        }
        // Too late, and left out.
        guard let place else { return }
        // A busy shard skips to the latest heartbeat. What it renews now, it renews after the earlier ones were sent too.
        var complete: [Int] = []
        for index in (isOurs ? place : 0)...place
        where self.rounds[index].node == node && (self.rounds[index].answer == nil) == isOurs {
            guard let waiting = self.rounds[index].waiting.firstIndex(of: shard) else { continue }
            self.rounds[index].waiting.remove(at: waiting)
            self.rounds[index].hasContributors = true
            body(&self.rounds[index])
            if self.rounds[index].waiting.isEmpty { complete.append(index) }
        }
        let finished = complete.reversed().map { self.rounds.remove(at: $0) }
        if let latest = finished.first { self.conclude(latest, at: moment, into: &effects) }
    }

    private mutating func conclude(_ round: Round, at moment: Moment, into effects: inout [Effect]) {
        guard var answer = round.answer else {
            let repeated = round.waiting.compactMap { self.peers[round.node]?.claims(of: $0, at: moment.now) }
            // All shards hang: this node does not know what it leads, and says nothing.
            guard round.hasContributors || !repeated.isEmpty else { return }
            var heartbeat = round.heartbeat
            // By name, because a group may have woken since.
            for claim in repeated.joined() { heartbeat.add(claim, isAsleep: false) }
            heartbeat.asleep = round.asleep
            self.sent.append((round.node, round.stamp, round.sleeping))
            if self.sent.count > Self.roundsMax { self.sent.removeFirst() }
            let frame = HeartbeatFrame.beat(heartbeat, boot: self.boot, wall: moment.wall)
            return effects.append(.send(PeerFrame(kind: .heartbeat, body: frame.encoded()), to: round.node))
        }
        answer.sleepersAgree = round.waiting.isEmpty && round.asleep == round.heartbeat.asleep
        if !answer.sleepersAgree {
            for shard in self.shards(sharingWith: round.node) {
                effects.append(.ask(shard, .disagree(with: round.node)))
            }
        }
        let frame = HeartbeatFrame.answer(answer)
        effects.append(.send(PeerFrame(kind: .heartbeat, body: frame.encoded()), to: round.node))
    }

    // MARK: From other nodes

    private mutating func receive(_ bytes: [UInt8], from node: NodeID, at moment: Moment, into effects: inout [Effect])
    {
        let frame: HeartbeatFrame
        do throws(WireError) { frame = try HeartbeatFrame(decoding: bytes) } catch {
            return effects.append(.malformed(from: node))
        }
        switch frame {
        case .beat(let heartbeat, let boot, let wall):
            guard self.beats.accept(heartbeat, from: node, boot: boot, at: moment.now) else { return }
            self.noteHeartbeat(of: node, boot: boot, at: moment, into: &effects)
            var claims: [ShardID: [LeaderClaim]] = [:]
            for claim in heartbeat.awake { claims[self.shardOf(claim.group), default: []].append(claim) }
            // A group of which the shard has not yet said whose it is may be among the claims.
            let shards = self.shards.filter {
                claims[$0] != nil || self.neighbours[$0]?.contains(node) ?? false
            }
            let answer = HeartbeatAnswer(to: heartbeat)
            self.begin(node, heartbeat, of: shards, answer: answer, at: moment)
            for shard in shards {
                effects.append(
                    .ask(shard, .renew(by: node, stamp: heartbeat.stamp, claims[shard] ?? [], wall: wall)))
            }
            if self.beats.joins(node, at: moment.now) { self.beat(node, at: moment, into: &effects) }
        case .answer(let answer): self.receive(answer, from: node, at: moment, into: &effects)
        }
    }

    /// A node that sends heartbeats and owes answers is alive, and its shards are busy.
    private mutating func noteHeartbeat(of node: NodeID, boot: UInt64, at moment: Moment, into effects: inout [Effect])
    {
        self.peers[node]?.heard(boot: boot, at: moment.now)
        let since = self.peers[node]?.upSince ?? moment.now
        if let oldest = self.sent.first(where: { $0.node == node && $0.stamp >= since }) {
            self.peers[node]?.waited(since: oldest.stamp, at: moment.now)
        }
        self.tellSlowness(of: node, at: moment, into: &effects)
    }

    private mutating func receive(
        _ answer: HeartbeatAnswer, from node: NodeID, at moment: Moment, into effects: inout [Effect]
    ) {
        guard let place = self.sent.firstIndex(where: { $0.node == node && $0.stamp == answer.stamp }) else { return }
        let sleeping = self.sent.remove(at: place).sleeping
        self.peers[node]?.waited(since: answer.stamp, at: moment.now)
        self.tellSlowness(of: node, at: moment, into: &effects)
        // Earlier ones are not answered any more, or too late to matter.
        self.sent.removeAll { $0.node == node && $0.stamp < answer.stamp }
        var renewed: [ShardID: [GroupID]] = [:]
        for group in answer.renewed { renewed[self.shardOf(group), default: []].append(group) }
        var deposed: [ShardID: [HeartbeatAnswer.Deposition]] = [:]
        for deposition in answer.deposed { deposed[self.shardOf(deposition.group), default: []].append(deposition) }
        for shard in self.shards {
            let agree = sleeping.contains(shard) ? answer.sleepersAgree : nil
            guard agree != nil || renewed[shard] != nil || deposed[shard] != nil else { continue }
            effects.append(
                .ask(
                    shard,
                    .answered(
                        by: node, stamp: answer.stamp, renewed[shard] ?? [], deposed[shard] ?? [], sleepersAgree: agree)
                ))
        }
        // At once, so that sleepers wake; but not again and again to a node that cannot agree.
        if answer.sleepersAgree {
            self.disagreeing.remove(node)
        } else if self.disagreeing.insert(node).inserted {
            self.beats.hasten(node, at: moment.now)
        }
    }
}
