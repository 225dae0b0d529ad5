internal import MeshCore
internal import MeshPlacement
internal import Synchronization

// Before there are groups: who begins them, or whether somebody has.
extension MetaService {
    /// A replica of any group is here, or was.
    var hasGroups: Bool {
        if self.driver.withLock({ $0 })?.inspect({ $0.hasGroups }) == true { return true }
        return self.surroundings.lanes.contains { $0.driver.inspect { $0.hasGroups } }
    }

    /// There is a founding, as far as this node knows. Once it is so it stays so.
    var isFounded: Bool {
        if self.state.withLock({ $0.isFounded }) { return true }
        guard self.hasGroups else { return false }
        self.noteFounding()
        return true
    }

    func noteFounding() {
        self.state.withLock { $0.isFounded = true }
        self.vote(.founded)
    }

    var isChosen: Bool { self.state.withLock { $0.vote.isChosen } }

    /// Why there are no partitions yet; nil if there are.
    var obstacle: FoundingVote.Obstacle? { self.isFounded ? nil : self.state.withLock { $0.vote.obstacle } }

    func told(_ obstacle: FoundingVote.Obstacle) -> (text: String, fix: String) {
        let names = self.state.withLock { state in
            Dictionary(state.members.map { ($0.id, $0.name) }) { first, _ in first }
        }
        return obstacle.told { names[$0] ?? "\($0)" }
    }

    /// Who waits to hear of a founding asks anybody, for whoever knows the leader of the meta group says so.
    func seekFounding() {
        let (alive, other) = self.state.withLock { state in
            let alive = state.members.filter(\.isAlive)
            return (alive, alive.filter { $0.id != self.local }.randomElement()?.id)
        }
        if let other { self.send(.report([]), to: other) }
        self.vote(.look(alive.filter { !$0.declinesReplicas }.map(\.id)))
    }

    /// An operator wants this node to found: with the word of every member, and not without one that cannot be asked.
    func adminRequest(unmet: [String]) throws(MeshError) {
        let others = self.state.withLock { $0.members.filter { $0.id != self.local && !$0.declinesReplicas } }
        let silent = (others.filter { !$0.isAlive }.map(\.name) + unmet).sorted()
        guard silent.isEmpty else {
            throw MeshError(
                .unavailable,
                "\(silent.joined(separator: ", ")) cannot be reached, and may have bootstrapped the mesh already",
                hint: "start the nodes that are down and try again, or use --force if they are permanently gone")
        }
        self.vote(.adminRequest(others.map(\.id)))
    }

    func vote(_ input: FoundingVote.Input) {
        let effects = self.state.withLock { state in
            var effects: [FoundingVote.Effect] = []
            state.vote.step(input, into: &effects)
            return effects
        }
        for effect in effects {
            switch effect {
            case .keep(let node):
                Founding.keep(promise: node, in: self.storage) { [weak self] in self?.vote(.kept(node)) }
            case .ask(let node): self.send(.mayFound, to: node)
            case .answer(let answer, let node): self.send(.foundingAnswer(answer), to: node)
            case .found: self.chosen()
            }
        }
    }
}

extension FoundingVote.Obstacle {
    func told(_ name: (NodeID) -> String) -> (text: String, fix: String) {
        let force = "if it is permanently gone, run 'meshnode init --force' on one node"
        switch self {
        case .nobodyAsked:
            return (
                "the mesh has no partitions yet, so it accepts no messages", "run 'meshnode init' once, on any node"
            )
        case .tooFew(let here, let founders):
            return (
                """
                the mesh bootstraps when \(founders) nodes have joined, as its token specifies; this node \
                sees \(here)
                """,
                "start the others"
            )
        case .promised(let node):
            return ("\(name(node)) is expected to bootstrap the mesh, but has not yet", "start it; \(force)")
        case .refused(let node, let other):
            return (
                "\(name(node)) is waiting for \(name(other)) to bootstrap the mesh", "start \(name(other)); \(force)"
            )
        case .waiting(let nodes):
            return (
                "the mesh is waiting for \(nodes.map(name).joined(separator: ", ")) to vote on the bootstrap",
                "check that they are running"
            )
        case .beginning: return ("the partitions of the mesh are being created", "wait a moment")
        }
    }
}

extension Shard {
    fileprivate var hasGroups: Bool { !self.groups.isEmpty || !self.absent.isEmpty }
}
