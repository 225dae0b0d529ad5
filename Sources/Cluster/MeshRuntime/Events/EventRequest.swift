internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// What a node that follows actors asks of their leader.
struct EventRequest: Codable, Sendable {
    enum Action: Codable, Sendable {
        /// The answer is an `EventPage`.
        case read(path: String, after: UInt64?)
        /// The answer is a list of `EventNews`. The paths belong to one partition.
        case renew(paths: [String])
    }

    private var high: UInt64
    private var low: UInt64
    var action: Action

    init(_ action: Action, from node: NodeID) { (self.high, self.low, self.action) = (node.high, node.low, action) }

    var node: NodeID { NodeID(high: self.high, low: self.low) }
}

extension PartitionNode {
    /// Throws `unavailable` unless this node leads the partition.
    func answer(_ request: EventRequest) async throws -> [UInt8] {
        switch request.action {
        case .read(let path, let number):
            return try await self.events(of: ActorPath(path), after: number, for: request.node).encoded()
        case .renew(let texts):
            let paths = try texts.map { try ActorPath($0) }
            guard let partition = paths.first.map(self.partition(of:)) else { return [] }
            guard self.leads(partition) else { throw Self.notLeader(of: partition) }
            let list = try await self.surroundings.publisher.renew(request.node, for: paths, in: partition)
            guard self.leads(partition) else { throw Self.notLeader(of: partition) }
            return EventNews.encode(list)
        }
    }

    /// It reads beside the lead, so it neither activates the actor nor keeps it active.
    private func events(of path: ActorPath, after number: UInt64?, for node: NodeID) async throws -> EventPage {
        let partition = self.partition(of: path)
        let incarnation = self.surroundings.lane(of: partition)?.driver.inspect { shard -> GroupIncarnation? in
            guard let replica = shard.replicas[FirstGroups.group(of: partition)], replica.raft.isReady else {
                return nil
            }
            return replica.raft.incarnation
        }
        guard let incarnation else { throw Self.notLeader(of: partition) }
        self.surroundings.publisher.register(node, for: path, in: partition)
        let answers = try await self.readAsLeader(EventPage.Reading.reads(of: path), of: partition)
        let reading = try EventPage.Reading(of: path, answers, in: incarnation)
        var rows: [StorageEntry] = []
        if let read = reading.rows(after: number) { rows = try await self.readAsLeader([read], of: partition)[0] }
        let page = reading.page(with: rows, after: number)
        self.surroundings.publisher.advance(path, to: page.head, in: partition)
        return page
    }
}
