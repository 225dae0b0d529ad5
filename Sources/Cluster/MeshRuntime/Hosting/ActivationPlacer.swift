public import MeshCapabilities
public import MeshCore
public import MeshMailboxes
public import MeshPlacement
public import MeshRaft

/// Finds hosts for the activations of the leaders on this node.
///
/// An actor without requirements runs where its leader is. For others the members are filtered and scored, and the best is asked;
/// one that refuses, or says nothing, is passed over for the next. It is a value; leaders ask again until they hear
/// something, so nothing here has to wait.
public struct ActivationPlacer: Sendable {
    public typealias Key = Residences.Key

    public enum Input: Sendable {
        /// `isPooled`: any member may host it, also without requirements; see `ActivationPool`.
        /// `preferred`: the member that the actor's pool would like to host it.
        case ask(PlacementQuery, ActorPlacement, GroupID, isPooled: Bool = false, preferred: NodeID? = nil)
        /// A host has heard the question.
        case starting(ActivationID, Key, from: NodeID)
        case placed(ActivationID, PartitionRequest.Placed, Key, from: NodeID)
        /// The current members. `obstacles` lists those that are known to be unable to start activations.
        case members([MeshMember], obstacles: [NodeID: Candidate.Obstacle])
    }

    public enum Effect: Hashable, Sendable {
        case ask(PlacementQuery, GroupID, at: NodeID)
        case tell(ActivationID, PartitionRequest.Placed, GroupID)
        /// What ran there runs no more.
        case lost(Host)
    }

    private struct Question: Sendable {
        var query: PlacementQuery
        var placement: ActorPlacement
        var isPooled: Bool
        var preferred: NodeID?
        var asked: NodeID?
        var askedAt: Instant
        /// The one that was asked has said that it is at it.
        var isHeard = false
        /// Members that will not have it, and why not.
        var refusals: [NodeID: String] = [:]
        var unstartable: String?
        var since: Instant

        var isTiedToLeader: Bool { self.placement.isEmpty && !self.isPooled }
    }

    /// A program that cannot be started at so many members will hardly start at the others.
    private static let startsMax = 3
    /// A program that takes longer to start, or its predecessor to end, hangs.
    private static let startMax = Duration.seconds(60)
    /// Nobody asks any more.
    private static let forgottenAfter = Duration.seconds(60)

    private let local: NodeID
    private var members: [MeshMember] = []
    private var obstacles: [NodeID: Candidate.Obstacle] = [:]
    /// Boots of members that are not dead.
    private var living: [NodeID: UInt64] = [:]
    private var questions: [Key: Question] = [:]
    /// Activations that were placed on a member since it told its load last.
    private var granted: [NodeID: Int] = [:]

    public init(local: NodeID) { self.local = local }

    public mutating func step(_ input: Input, at now: Instant, into effects: inout [Effect]) {
        switch input {
        case .ask(let query, let placement, let group, let isPooled, let preferred):
            let key = Key(group: group, path: query.path)
            var question = Question(query: query, placement: placement, isPooled: isPooled, askedAt: now, since: now)
            question.preferred = preferred
            // Under another definition another member may be the one.
            if let before = self.questions[key], before.query.revision == query.revision, let asked = before.asked {
                question.refusals = before.refusals
                question.unstartable = before.unstartable
                // There is nobody else than this node for an actor without requirements.
                if question.isTiedToLeader || before.isHeard && now < before.askedAt + Self.startMax {
                    question.asked = asked
                    question.askedAt = before.askedAt
                } else {
                    question.refusals[asked] =
                        before.isHeard ? "it did not start there within \(Self.startMax)" : "it does not answer"
                }
            }
            self.advance(question, key, at: now, into: &effects)
        case .starting(let id, let key, let node):
            guard let question = self.questions[key], question.query.id == id, question.asked == node else { return }
            self.questions[key]?.isHeard = true
        case .placed(let id, let placed, let key, let node):
            self.placed(id, placed, key, from: node, at: now, into: &effects)
        case .members(let members, let obstacles):
            self.take(members, obstacles, at: now, into: &effects)
        }
    }

    // MARK: Questions

    /// Asks the member that was asked before, or the best that has not refused.
    private mutating func advance(
        _ question: Question, _ key: Key, at now: Instant, into effects: inout [Effect]
    ) {
        var question = question
        guard let node = question.asked ?? self.best(for: question) else {
            self.questions[key] = nil
            return effects.append(.tell(question.query.id, self.refusal(of: question), key.group))
        }
        if question.asked == nil { (question.asked, question.askedAt) = (node, now) }
        self.questions[key] = question
        effects.append(.ask(question.query, key.group, at: node))
    }

    private func best(for question: Question) -> NodeID? {
        guard !question.isTiedToLeader else {
            return question.refusals[self.local] == nil ? self.local : nil
        }
        guard question.unstartable == nil || question.refusals.count < Self.startsMax else { return nil }
        if question.isPooled { return self.bestInPool(for: question) }
        let choice = self.choice(for: question)
        return self.stays(question, choice) ?? choice.chosen?.node
    }

    /// The holder comes first and is not judged again, because it may be in a turn. The pool's preferred member comes
    /// next, and then the leader's own node unless the actor has preferences: its turns then need no network.
    private func bestInPool(for question: Question) -> NodeID? {
        if let holder = question.query.holder, self.living[holder.node] == holder.boot,
            question.refusals[holder.node] == nil
        {
            return holder.node
        }
        if let node = question.preferred, question.placement.isEmpty, question.refusals[node] == nil,
            self.obstacles[node] == nil, self.members.contains(where: { $0.id == node && $0.obstacle == nil })
        {
            return node
        }
        // A node that is draining or full refuses by itself.
        if question.placement.isEmpty, question.refusals[self.local] == nil { return self.local }
        let choice = self.choice(for: question)
        if question.placement.prefers.isEmpty,
            case .fits? = choice.judgements.first(where: { $0.node == self.local })?.finding
        {
            return self.local
        }
        return choice.chosen?.node
    }

    private func choice(for question: Question) -> HostChoice {
        self.choice(
            for: question.query.path, question.placement, isPooled: question.isPooled, refusals: question.refusals)
    }

    /// Who has the actor keeps it for as long as he fulfils what it requires, whatever the others score.
    private func stays(_ question: Question, _ choice: HostChoice) -> NodeID? {
        guard let holder = question.query.holder, self.living[holder.node] == holder.boot,
            question.refusals[holder.node] == nil
        else { return nil }
        switch choice.judgements.first(where: { $0.node == holder.node })?.finding {
        // One that is drained may be at a turn, which would run twice; it refuses the next by itself.
        case .fits?, .barred(.draining)?, .barred(.unasked)?: return holder.node
        default: return nil
        }
    }

    private func refusal(of question: Question) -> PartitionRequest.Placed {
        if let reason = question.unstartable { return .unstartable(reason) }
        guard !question.isTiedToLeader else {
            return .nowhere(missing: "the leader's node rejected it: \(question.refusals[self.local] ?? "")")
        }
        return .nowhere(missing: self.choice(for: question).missing)
    }

    private mutating func placed(
        _ id: ActivationID, _ placed: PartitionRequest.Placed, _ key: Key, from node: NodeID, at now: Instant,
        into effects: inout [Effect]
    ) {
        guard var question = self.questions[key], question.query.id == id, question.asked == node else { return }
        switch placed {
        case .at(let host, _):
            guard host.node == node else { return }
            self.questions[key] = nil
            self.granted[node, default: 0] += 1
            effects.append(.tell(id, .at(host, because: self.reason(toLeave: question, for: host)), key.group))
            return
        case .queued(let reason) where question.isTiedToLeader:
            self.questions[key] = nil
            return effects.append(.tell(id, .queued(reason: "it waits for the leader's node: \(reason)"), key.group))
        case .nowhere(let reason), .queued(let reason): question.refusals[node] = reason
        case .unstartable(let reason):
            question.refusals[node] = "it cannot be started there: \(reason)"
            question.unstartable = question.unstartable ?? reason
        }
        question.asked = nil
        question.isHeard = false
        self.advance(question, key, at: now, into: &effects)
    }

    /// Why it does not stay with its holder.
    private func reason(toLeave question: Question, for host: Host) -> String {
        guard let holder = question.query.holder, holder != host else { return "" }
        guard holder.node != host.node else { return "" }
        switch self.choice(for: question).judgements.first(where: { $0.node == holder.node })?.finding {
        case .barred(let obstacle)?: return "\(obstacle)"
        case .lacks(let verdict)?: return verdict.explanation
        case .fits?: return "it was restarted"
        case nil: return "it is no longer a member"
        }
    }

    // MARK: Members

    /// What is thought of every member as a host of this actor.
    public func choice(
        for path: ActorPath, _ placement: ActorPlacement, isPooled: Bool = false, refusals: [NodeID: String] = [:]
    ) -> HostChoice {
        let zone = self.members.first { $0.id == self.local }?.zone ?? ""
        // Without requirements nobody else is considered.
        let considered = placement.isEmpty && !isPooled ? self.members.filter { $0.id == self.local } : self.members
        var candidates = considered.map { member in
            var candidate = Candidate(
                id: member.id, advertising: member.facts(isLocal: member.id == self.local),
                granted: self.granted[member.id] ?? 0,
                obstacle: member.obstacle ?? self.obstacles[member.id]
                    ?? refusals[member.id].map { .disowned($0) })
            candidate.takesOnlyAskedWork = member.role != .holder
            return candidate
        }
        placement.barUnasked(among: &candidates)
        return HostChoice(
            for: path, requires: placement.requires, among: candidates,
            by: .standard(zone: zone, prefers: placement.prefers))
    }

    private mutating func take(
        _ members: [MeshMember], _ obstacles: [NodeID: Candidate.Obstacle], at now: Instant,
        into effects: inout [Effect]
    ) {
        let told = Dictionary(self.members.map { ($0.id, $0.capabilities) }) { first, _ in first }
        for member in members where told[member.id] != member.capabilities { self.granted[member.id] = nil }
        self.members = members
        self.obstacles = obstacles
        let before = self.living
        self.living = Dictionary(members.filter { !$0.isDead }.map { ($0.id, $0.boot) }) { first, _ in first }
        let lost = before.filter { self.living[$0.key] != $0.value }.map { Host(node: $0.key, boot: $0.value) }
            .sorted { $0.node < $1.node }
        effects += lost.map { .lost($0) }
        self.questions = self.questions.filter { $0.value.since + Self.forgottenAfter > now }
        let stranded = self.questions.filter { question in lost.contains { $0.node == question.value.asked } }
        for (key, question) in stranded.sorted(by: { ($0.key.group, $0.key.path) < ($1.key.group, $1.key.path) }) {
            var question = question
            question.asked = nil
            question.isHeard = false
            self.advance(question, key, at: now, into: &effects)
        }
    }
}

extension MeshMember {
    fileprivate var obstacle: Candidate.Obstacle? {
        switch self.health {
        case .alive: nil
        case .suspect: .suspect
        case .dead: .dead
        }
    }
}

extension MetaState {
    /// What the meta group says against members as hosts.
    public func obstacles(of members: [MeshMember]) -> [NodeID: Candidate.Obstacle] {
        guard self.isFounded else { return [:] }
        return members.reduce(into: [:]) { obstacles, member in
            guard let admitted = self.member(member.id), !admitted.isEvicted else {
                obstacles[member.id] = .notAdmitted
                return
            }
            if admitted.isDraining { obstacles[member.id] = .draining }
        }
    }
}
