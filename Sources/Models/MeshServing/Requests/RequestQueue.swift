/// The requests that wait on one node for one model. A higher priority goes first, and within one the lanes take turns.
struct RequestQueue {
    private struct Place {
        var ticket: Int
        var priority: Int
        var lane: String
        var round: Int
    }

    private var places: [Place] = []
    private var tickets = 0
    /// For each priority that has waiting requests: the round of its latest request that has got a replica.
    private var rounds: [Int: Int] = [:]

    var count: Int { self.places.count }

    /// Returns the request's ticket.
    mutating func join(priority: Int, lane: String) -> Int {
        let own = self.places.last { $0.lane == lane && $0.priority == priority }?.round ?? 0
        let round = max(self.rounds[priority] ?? 0, own) + 1
        let index = self.places.firstIndex { (-$0.priority, $0.round) > (-priority, round) } ?? self.places.count
        self.tickets += 1
        self.places.insert(Place(ticket: self.tickets, priority: priority, lane: lane, round: round), at: index)
        return self.tickets
    }

    /// How many requests are before it.
    func position(of ticket: Int) -> Int { self.places.firstIndex { $0.ticket == ticket } ?? self.places.count }

    /// Returns false if it has left already.
    @discardableResult
    mutating func leave(_ ticket: Int, isServed: Bool) -> Bool {
        guard let index = self.places.firstIndex(where: { $0.ticket == ticket }) else { return false }
        let place = self.places.remove(at: index)
        if isServed { self.rounds[place.priority] = max(self.rounds[place.priority] ?? 0, place.round) }
        if !self.places.contains(where: { $0.priority == place.priority }) { self.rounds[place.priority] = nil }
        return true
    }
}
