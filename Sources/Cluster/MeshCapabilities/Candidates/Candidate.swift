public import MeshCore
public import MeshMembership

/// A member as a host of an activation, as the leader that places it sees the member now.
public struct Candidate: Sendable {
    /// Why nothing may begin there, whatever it advertises.
    public enum Obstacle: Hashable, Sendable {
        case suspect, dead, left, draining
        /// Not admitted to the mesh, or no longer.
        case notAdmitted
        /// It gave back the grant of this actor, and said why.
        case disowned(String)
        /// It takes only work that asks for it, and this does not.
        case unasked
    }

    public struct Load: Hashable, Sendable {
        /// Live activations and waiting messages, as the member told last.
        public var actors: Int
        public var waiting: Int
        /// Activations that this leader placed there since: what was told does not count them yet, and without them
        /// everything would go to whoever was idle a moment ago.
        public var granted: Int
        /// Processors in hundredths.
        public var cores: Int

        public init(actors: Int = 0, waiting: Int = 0, granted: Int = 0, cores: Int = 100) {
            (self.actors, self.waiting, self.granted) = (actors, waiting, granted)
            self.cores = min(max(cores, 1), 1_000_000)
        }
    }

    public var id: NodeID
    public var facts: MemberFacts
    public var load: Load
    public var obstacle: Obstacle?
    /// It runs without replicas, so it hosts only what prefers it, or what no other kind of member can host.
    public var takesOnlyAskedWork = false

    public init(id: NodeID, facts: MemberFacts, load: Load = Load(), obstacle: Obstacle? = nil) {
        self.id = id
        self.facts = facts
        self.load = load
        self.obstacle = obstacle
    }

    public init(_ member: Member, granted: Int = 0, obstacle: Obstacle? = nil) {
        let state: Obstacle? =
            switch member.state {
            case .alive: nil
            case .suspect: .suspect
            case .dead: .dead
            case .left: .left
            }
        self.init(
            id: member.description.id, advertising: MemberFacts(member), granted: granted, obstacle: state ?? obstacle)
    }

    /// With the load that it tells.
    public init(id: NodeID, advertising facts: MemberFacts, granted: Int = 0, obstacle: Obstacle? = nil) {
        // What is zero is not advertised, and what is no number counts as little.
        func number(_ key: String) -> Int { facts.capabilities[key].flatMap { Int($0) }.map { max($0, 0) } ?? 0 }
        let cores = facts.capabilities["cpu.cores"].flatMap { try? Quantity($0) }.map { Int($0.steps / 10_000) }
        self.init(
            id: id, facts: facts,
            load: Load(
                actors: number(AdvertisedField.actors), waiting: number(AdvertisedField.mailboxDepth), granted: granted,
                cores: cores ?? 100), obstacle: obstacle)
    }
}

extension Candidate.Obstacle: CustomStringConvertible {
    public var description: String {
        switch self {
        case .suspect: "it is suspected to be dead"
        case .dead: "it is dead"
        case .left: "it has left"
        case .draining: "it is being drained"
        case .notAdmitted: "it is not admitted to the mesh"
        case .unasked: "it runs with --no-replicas, is not preferred, and another member qualifies"
        case .disowned(let reason): "it gave the actor back: \(reason)"
        }
    }
}

/// What an actor's definition says of its place.
public struct ActorPlacement: Hashable, Sendable {
    public struct Preference: Hashable, Sendable {
        public static let weights = 1...1000

        /// Against 100 for an idle member and 50 for a near one.
        public var weight: Int
        public var when: Requirement

        public init(weight: Int, when: Requirement) {
            self.weight = weight
            self.when = when
        }
    }

    public static let preferencesMax = 16

    public var requires: Requirement?
    public var prefers: [Preference]

    public init(requires: Requirement? = nil, prefers: [Preference] = []) {
        self.requires = requires
        self.prefers = prefers
    }

    public var isEmpty: Bool { self.requires == nil && self.prefers.isEmpty }

    /// Bars the candidates that take only work which asks for them, unless this placement does.
    public func barUnasked(among candidates: inout [Candidate]) {
        let unasked = candidates.indices.filter { place in
            let candidate = candidates[place]
            return candidate.takesOnlyAskedWork && self.admits(candidate)
                && !self.prefers.contains { $0.when.evaluate(candidate.facts).qualifies }
        }
        guard !unasked.isEmpty, candidates.contains(where: { !$0.takesOnlyAskedWork && self.admits($0) }) else {
            return
        }
        for place in unasked { candidates[place].obstacle = .unasked }
    }

    private func admits(_ candidate: Candidate) -> Bool {
        candidate.obstacle == nil && self.requires?.evaluate(candidate.facts).qualifies != false
    }
}
