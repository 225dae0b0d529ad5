internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

/// Between the leaders of partitions on this node and the hosts of their activations, and between the programs of this node and
/// the leaders that they run for. Either may be on any node; what stays here takes no detour.
final class Hosting: Sendable {
    private let local: NodeID
    let hosted: HostedTurns
    private let kinds: RegisteredKinds
    private let placer: Mutex<ActivationPlacer>
    private let network: any PeerNetwork
    private let clock: @Sendable () -> Moment
    /// To the lead of a partition here.
    private let submit: @Sendable (PartitionRequest, Partition, RequestSource) -> Void
    /// To all leads here.
    private let submitToAll: @Sendable (PartitionRequest) -> Void

    init(
        local: NodeID, hosted: HostedTurns, kinds: RegisteredKinds, network: any PeerNetwork,
        clock: @escaping @Sendable () -> Moment,
        submit: @escaping @Sendable (PartitionRequest, Partition, RequestSource) -> Void,
        submitToAll: @escaping @Sendable (PartitionRequest) -> Void
    ) {
        self.local = local
        self.hosted = hosted
        self.kinds = kinds
        self.placer = Mutex(ActivationPlacer(local: local))
        self.network = network
        self.clock = clock
        self.submit = submit
        self.submitToAll = submitToAll
    }

    // MARK: What leads want

    func place(_ query: PlacementQuery, of group: GroupID) {
        let hosting = try? self.kinds.hosting(of: query.path)
        let placement = hosting?.definition.placement ?? ActorPlacement()
        var preferred: NodeID?
        if case (let definition, .relayed(let runners, _)?)? = hosting {
            runners.observeWorkers { [submitToAll] in submitToAll(.workersChanged) }
            if !runners.isServed(definition, mayBeInTurn: query.holder != nil),
                let partition = FirstGroups.partition(of: group)
            {
                self.submit(.unserved(query.id), partition, .other)
                return runners.noteUnserved(query.path, of: definition)
            }
            preferred = runners.preferredHost(for: definition)
        }
        self.step(.ask(query, placement, group, isPooled: hosting?.pool != nil, preferred: preferred))
    }

    func run(_ order: TurnOrder, on host: Host, of group: GroupID, in batch: inout FrameBatch) {
        guard host.node != self.local else { return self.send(.run(order, keys: nil), of: group, to: host.node) }
        let frames = HostFrame.frames(for: order)
        guard frames.count == 1, let partition = FirstGroups.partition(of: group) else {
            // An order and the pieces of its state are queued together or not at all.
            batch.send()
            return self.transmit(frames, of: group, to: host.node)
        }
        batch.add(PeerFrame(kind: .hosting, body: frames[0].encoded(of: partition)), to: host.node)
    }

    func send(_ frame: HostFrame, of group: GroupID, to node: NodeID) {
        guard node == self.local else { return self.transmit(frame.withPieces, of: group, to: node) }
        for frame in frame.withPieces { self.received(frame, of: group, from: node) }
    }

    /// What is lost is asked for again by the leader.
    private func transmit(_ frames: [HostFrame], of group: GroupID, to node: NodeID) {
        guard let partition = FirstGroups.partition(of: group) else { return }
        _ = self.network.send(
            frames.map { PeerFrame(kind: .hosting, body: $0.encoded(of: partition)) }, to: node)
    }

    // MARK: Frames

    func received(_ frame: HostFrame, of group: GroupID, from node: NodeID) {
        guard let partition = FirstGroups.partition(of: group) else { return }
        switch HostingInput(frame, of: group, from: node, kinds: self.kinds) {
        case .residence(let input, let path): self.hosted.step(input, of: Residences.Key(group: group, path: path))
        case .placer(let input): self.step(input)
        case .lead(.turn(let report)): self.submit(.turn(report), partition, .reader)
        case .lead(.read(let id, let order, let read)): self.submit(.read(id, order: order, read), partition, .reader)
        case .lead(let request): self.submit(request, partition, .other)
        }
    }

    // MARK: Placing

    func members(_ members: [MeshMember], obstacles: [NodeID: Candidate.Obstacle]) {
        self.step(.members(members, obstacles: obstacles))
    }

    /// What is thought of the members as hosts of this actor, by this node.
    func choice(for path: ActorPath) -> HostChoice? {
        guard let (definition, pool) = try? self.kinds.hosting(of: path) else { return nil }
        return self.placer.withLock { $0.choice(for: path, definition.placement, isPooled: pool != nil) }
    }

    /// The same for work that any member may host.
    func choice(for path: ActorPath, _ placement: ActorPlacement) -> HostChoice {
        self.placer.withLock { $0.choice(for: path, placement, isPooled: true) }
    }

    private func step(_ input: ActivationPlacer.Input) {
        let effects = self.placer.withLock { placer in
            var effects: [ActivationPlacer.Effect] = []
            placer.step(input, at: self.clock().now, into: &effects)
            return effects
        }
        for effect in effects {
            switch effect {
            case .ask(let query, let group, let node): self.send(.place(query), of: group, to: node)
            case .tell(let id, let placed, let group):
                if let partition = FirstGroups.partition(of: group) {
                    self.submit(.placed(id, placed), partition, .other)
                }
            case .lost(let host): self.submitToAll(.hostGone(host))
            }
        }
    }
}
