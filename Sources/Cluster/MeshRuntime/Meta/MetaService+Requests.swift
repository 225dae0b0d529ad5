internal import MeshAPI
internal import MeshCore
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

// The requests of operators, which only the leader of the meta group can grant.
extension MetaService {
    /// More than a few at a time are a mistake of whoever asks.
    private static let adminRequestsMax = 256

    /// `answer` is called once, unless this node stops.
    func grant(_ adminRequest: AdminRequest, answer: @escaping @Sendable (MetaAnswer) -> Void) {
        guard let meta = self.authority?.state, meta.isFounded else {
            return answer(.elsewhere(self.leader.flatMap { $0 == self.local ? nil : $0 }))
        }
        // What members know and the log does not comes first: the next look brings it there, and versions go on from it.
        if case .change = adminRequest, !self.definitions.compare(with: meta.definitions).isEmpty {
            return answer(.elsewhere(self.local))
        }
        let commands = adminRequest.commands
        guard !commands.isEmpty else { return answer(self.told(of: adminRequest)) }
        do throws(MeshError) { try adminRequest.validate() } catch {
            return answer(.refused(error))
        }
        self.propose(commands) { ending in
            switch ending {
            case .notDone: answer(.elsewhere(nil))
            case .unknown: answer(.unknown)
            case .applied(.refused(let error)): answer(.refused(error))
            case .applied(.defined(let results)):
                answer(
                    .defined(
                        results.map {
                            DefinedVersion(version: $0.applied.version, origin: $0.applied.origin, change: $0.change)
                        }))
            case .applied(.deleted(let applied)):
                answer(
                    .defined([DefinedVersion(version: applied.version, origin: applied.origin, change: .deleted)]))
            // After the turn that this is told in: until then nobody may look at the shard.
            case .applied: self.executor.execute { answer(self.told(of: adminRequest)) }
            }
        }
    }

    private func told(of adminRequest: AdminRequest) -> MetaAnswer {
        switch adminRequest {
        case .drain(let node, _): self.progress(of: node)
        case .settings: self.metaState.map { .settings($0.settings) } ?? .elsewhere(nil)
        // Told with the outcome.
        case .change: .elsewhere(nil)
        }
    }

    private func progress(of node: NodeID) -> MetaAnswer {
        guard let authority = self.authority else { return .elsewhere(nil) }
        let progress = self.state.withLock {
            $0.controller.keeper.progress(
                of: node, authority.state, voters: authority.voters.map(\.node), at: self.clock().now)
        }
        guard let progress else {
            return .refused(
                MeshError(
                    .notFound, "\(node.short) is not admitted to the mesh's partitions",
                    hint: "wait a moment after it joins")
            )
        }
        return .progress(progress)
    }

    private func propose(_ commands: [MetaCommand], done: @escaping @Sendable (ProposalEnding) -> Void) {
        let input = self.state.withLock { state -> MetaShard.Input? in
            guard state.adminRequests.count < Self.adminRequestsMax else { return nil }
            let (number, input) = state.controller.request(commands, at: self.clock().wall)
            state.adminRequests[number] = done
            return input
        }
        guard let input else {
            return done(
                .applied(
                    .refused(MeshError(.overloaded, "too many admin requests are in progress", retryAfter: .seconds(1)))
                ))
        }
        self.submit(input)
    }

    /// A request came to its end, if the number is that of one.
    func granted(_ number: UInt64, _ ending: ProposalEnding) {
        self.state.withLock { $0.adminRequests.removeValue(forKey: number) }?(ending)
    }
}

/// What became of commands for the meta group's log.
enum ProposalEnding: Sendable {
    case applied(MetaOutcome)
    case notDone
    /// Nobody here will know.
    case unknown
}

extension AdminRequest {
    /// Before it is written: what is too long cannot be.
    func validate() throws(MeshError) { for command in self.commands { try command.validate() } }

    /// None: somebody only wants to know.
    fileprivate var commands: [MetaCommand] {
        switch self {
        case .drain(_, .look): []
        case .drain(let node, .begin(let reason)): [.drain(node, reason: reason)]
        case .drain(let node, .cancel): [.cancelDrain(node)]
        case .settings(let adminRequest): adminRequest.commands
        case .change(let command): [command]
        }
    }
}
