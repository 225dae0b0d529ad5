internal import MeshAPI
public import MeshCore
internal import MeshPlacement
internal import Synchronization

/// Tells other members whether this node's definitions are current, and its time.
final class CatchUpService: MeshService {
    struct Answer: Codable {
        var isCurrent: Bool
        /// Nil while the node has only its own clock, which may be wrong.
        var time: UInt64?

        private enum CodingKeys: String, CodingKey {
            case isCurrent = "current"
            case time
        }
    }

    static let serviceName = "catch-up"

    let isCatchingUp = Atomic(false)
    var name: String { Self.serviceName }

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let time = MeshTime.origin == nil ? nil : wallClock()
        return JSON.encode(Answer(isCurrent: !self.isCatchingUp.load(ordering: .acquiring), time: time))
    }

    func receive(notice: [UInt8]) {}
}

// A node answers from its own copy of the definitions and of the mesh's version, so it fetches both before it serves.
extension Runtime {
    private enum Progress {
        case fetched(from: NodeID, isCurrent: Bool)
        case failed
        case lingered
    }

    private static let catchUpPeersMax = 8
    private static let catchUpTimeout = Duration.seconds(3)
    /// For the other members, once one with current definitions has answered. This is what a dead member costs.
    private static let catchUpLinger = Duration.milliseconds(500)

    /// While this is set, the node takes no runs, and other nodes that catch up do not rely on it.
    public var isCatchingUp: Bool {
        get { self.catchUpService.isCatchingUp.load(ordering: .acquiring) }
        set {
            self.catchUpService.isCatchingUp.store(newValue, ordering: .releasing)
            guard !newValue, self.definitionTable.isUninformed.exchange(false, ordering: .acquiringAndReleasing) else {
                return
            }
            self.partitions.definitionsChanged()
        }
    }

    /// Fetches from several members until one that is not catching up itself has answered. When a whole mesh starts there
    /// is none, and the copies of all live members together will do.
    ///
    /// - Parameters:
    ///   - remembered: how many other members this node knew before it restarted. It waits for enough to make a majority.
    ///     A new node has no copy of its own, so it waits without a limit for at least one answer.
    ///   - grace: how long it waits for members that are missing or silent.
    ///   - preferred: members that are asked first. The others are asked only if none of these is current.
    /// - Returns: the members that have answered.
    @discardableResult
    public func catchUp(remembered: Int, grace: Duration, preferring preferred: [NodeID] = []) async throws -> [NodeID]
    {
        let deadline = MonotonicClock.now + grace
        if !preferred.isEmpty, preferred.count < self.members.count - 1 {
            let answers = await self.fetch(from: preferred.prefix(Self.catchUpPeersMax))
            if answers.values.contains(true) { return Array(answers.keys) }
        }
        while true {
            let peers = self.members.filter { $0 != self.localNode }.shuffled().prefix(Self.catchUpPeersMax)
            let answers = await self.fetch(from: peers)
            let isMajority = answers.count >= min((remembered + 1) / 2, Self.catchUpPeersMax)
            let hasWaited = answers.count == peers.count && isMajority || MonotonicClock.now >= deadline
            if answers.values.contains(true) || hasWaited && (remembered > 0 || !answers.isEmpty) {
                return Array(answers.keys)
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// The time that a member uses. Nil if it has none yet, or does not answer.
    public func agreedTime(of peer: NodeID) async -> UInt64? {
        try? await self.catchUpState(of: peer, within: Self.catchUpLinger).time
    }

    /// Whether this node holds every replica of its mesh. Gossip cannot tell, since a member that restarts has `left`.
    public var holdsEveryReplica: Bool {
        guard let meta = self.partitions.meta.authority?.state else { return false }
        return meta.placement.allSatisfy { $0.replicas.allSatisfy { $0 == self.localNode } }
    }

    private func catchUpState(of peer: NodeID, within timeout: Duration) async throws -> CatchUpService.Answer {
        let body = try await self.services.request([], of: CatchUpService.serviceName, on: peer, timeout: timeout)
        return try JSON.decode(CatchUpService.Answer.self, from: body)
    }

    /// Returns for each member that has answered whether its definitions were current.
    private func fetch(from peers: ArraySlice<NodeID>) async -> [NodeID: Bool] {
        await withTaskGroup(of: Progress.self) { group in
            defer { group.cancelAll() }
            for peer in peers { group.addTask { await self.fetch(from: peer) } }
            var answers: [NodeID: Bool] = [:]
            for _ in peers {
                switch await group.next() {
                case .fetched(let peer, let isCurrent):
                    answers[peer] = isCurrent
                    guard isCurrent else { continue }
                    group.addTask {
                        try? await Task.sleep(for: Self.catchUpLinger)
                        return .lingered
                    }
                case .failed: continue
                case .lingered, nil: return answers
                }
            }
            return answers
        }
    }

    private func fetch(from peer: NodeID) async -> Progress {
        let state = try? await self.catchUpState(of: peer, within: Self.catchUpTimeout)
        guard await self.definitionTable.fetch(from: peer, within: Self.catchUpTimeout) else { return .failed }
        await self.learnVersion(from: peer, within: Self.catchUpTimeout)
        return .fetched(from: peer, isCurrent: state?.isCurrent ?? false)
    }
}
