public import MeshAPI
public import MeshCore
internal import MeshMailboxes
internal import MeshMembership
internal import MeshPlacement

extension Runtime {
    public func explain(_ path: ActorPath) async -> ExplainView {
        let partitions = self.partitions
        let partition = partitions.configuration.placement.partition(of: path)
        let placed = partitions.placed(partition)
        let leader = partitions.leader(of: path)
        var view = ExplainView(
            path: path.description, partition: Int(partition.index), leader: leader.map { self.name(of: $0) },
            wanted: (placed?.replicas ?? []).map { self.name(of: $0) },
            moves: (placed?.moves ?? []).map { move in
                ExplainView.Move(
                    at: move.at, reason: "\(move.reason)", from: move.from.map { self.name(of: $0) },
                    to: move.to.map { self.name(of: $0) })
            }, definition: (try? partitions.hosted.kinds.target(of: path).name) ?? "")
        if let place = await self.place(of: path, at: leader) {
            view.last_change = await self.lastChange(of: path, at: leader)
            view.host = place.host.map { self.name(of: $0) }
            view.token = place.token?.description
            view.waiting = place.waiting
            view.obstacle = place.obstacle
            view.candidates = place.candidates.map { self.view(of: $0) }
            view.host_moves = place.moves.map {
                ExplainView.Move(
                    at: $0.at, reason: $0.reason, from: [self.name(of: $0.from)], to: [self.name(of: $0.to)])
            }
        }
        view.obstacle = view.obstacle ?? self.reasonForNoLeader(at: path)
        return view
    }

    private func view(of candidate: ActorPlace.Candidate) -> ExplainView.Candidate {
        let parts = candidate.parts.map {
            ExplainView.Candidate.Part(criterion: $0.criterion, points: Int($0.points), because: $0.because)
        }
        return ExplainView.Candidate(
            node: self.name(of: candidate.node), finding: "\(candidate.finding)", reason: candidate.reason,
            score: parts.reduce(0) { $0 + $1.points }, parts: parts)
    }

    private func place(of path: ActorPath, at leader: NodeID?) async -> ActorPlace? {
        guard let leader, leader != self.directory.localID else { return self.partitions.place(of: path) }
        let deadline = MonotonicClock.now + self.configuration.listingTimeout
        let body = await self.ask(leader, .actor(path), deadline: deadline)
        return body.flatMap { try? ActorPlace(decoding: $0) }
    }
}
