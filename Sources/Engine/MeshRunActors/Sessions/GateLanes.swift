internal import MeshStore

/// The further queues of a limit, one for each priority and owner. A stored format, like `JournalEntry`.
///
/// The gate's own queue is the lane of the first owner without a priority. The highest priority goes first, and its
/// lanes take turns.
package struct GateLanes: Codable, Sendable {
    package struct Rank: Codable, Equatable, Sendable {
        var priority: Int?
        var owner: String?

        private enum CodingKeys: String, CodingKey { case priority, owner }
    }

    private struct Lane: Codable, Sendable {
        var rank: Rank
        /// Nil for the gate's own queue.
        var pages: QueuePages?

        var priority: Int { self.rank.priority ?? 0 }

        private enum CodingKeys: String, CodingKey { case rank, pages }
    }

    /// Further runs join the lane with the nearest priority.
    private static let countMax = 64

    /// In the order of their turns.
    private var lanes = [Lane(rank: Rank())]

    private enum CodingKeys: String, CodingKey { case lanes }

    var count: Int { self.lanes.reduce(0) { $0 + ($1.pages?.count ?? 0) } }
    /// It says nothing that a new value would not.
    var isDefault: Bool { self.lanes.count == 1 && self.lanes[0].rank == Rank() }

    /// Each lane takes at least one of the actor's keys.
    func length(pageSize: Int) -> Int {
        self.lanes.reduce(0) { $0 + ($1.pages.map { $0.length(pageSize: pageSize) + pageSize } ?? 0) }
    }

    func all(in turn: ActorTurn) -> [String] { self.lanes.flatMap { $0.pages?.all(in: turn) ?? [] } }

    /// Returns false if the run belongs into the gate's own queue.
    mutating func add(_ run: String, rank: Rank, isOwnEmpty: Bool, pageSize: Int, in turn: inout ActorTurn) -> Bool {
        if !self.lanes.contains(where: { $0.rank == rank }) {
            if rank.priority == nil, isOwnEmpty, let own = self.lanes.firstIndex(where: { $0.pages == nil }) {
                self.lanes[own].rank = rank
            } else if self.lanes.count < Self.countMax {
                let used = Set(self.lanes.compactMap { $0.pages?.lane })
                self.lanes.append(Lane(rank: rank, pages: QueuePages(lane: (0...).first { !used.contains($0) })))
            }
        }
        let distances = self.lanes.map { $0.rank == rank ? -1 : abs($0.priority - (rank.priority ?? 0)) }
        guard let index = distances.indices.min(by: { distances[$0] < distances[$1] }),
            let pages = self.lanes[index].pages
        else { return false }
        self.lanes[index].pages = pages.appending(run, pageSize: pageSize, in: &turn)
        return true
    }

    mutating func remove(_ run: String, in turn: inout ActorTurn) {
        self.lanes = self.lanes.compactMap { lane in
            guard let pages = lane.pages else { return lane }
            return pages.removing(run, in: &turn).map { Lane(rank: lane.rank, pages: $0) }
        }
    }

    /// Takes the run whose turn it is. Nil if that is the first of the gate's own queue, or if none waits.
    mutating func next(isOwnEmpty: Bool, in turn: inout ActorTurn) -> String? {
        let waiting = self.lanes.indices.filter { self.lanes[$0].pages != nil || !isOwnEmpty }
        guard let top = waiting.map({ self.lanes[$0].priority }).max(),
            let index = waiting.first(where: { self.lanes[$0].priority == top })
        else { return nil }
        let lane = self.lanes.remove(at: index)
        guard let pages = lane.pages, let run = pages.front(in: turn) else {
            if lane.pages == nil { self.lanes.append(lane) }
            return nil
        }
        if let rest = pages.removing(run, in: &turn) { self.lanes.append(Lane(rank: lane.rank, pages: rest)) }
        return run
    }
}
