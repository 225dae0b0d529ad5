/// The part of a `WorkerReport` that changes with each execution. A node sends it alone to those that have the rest.
struct WorkerLoad: Codable, Equatable, Sendable {
    struct Use: Codable, Equatable, Sendable {
        var busy = 0
        var activations = 0
        var suspicion: Int?
    }

    /// With the numbers of the report that it belongs to.
    struct Update: Codable, Sendable {
        var node: String
        var boot: UInt64
        var sequence: Int
        var roster: Int
        var load: WorkerLoad
    }

    /// In the order of the report's workers.
    var uses: [Use]
    var waiting: [WorkerTarget: Int]
}

extension WorkerView {
    var use: WorkerLoad.Use {
        get { WorkerLoad.Use(busy: self.busy, activations: self.activations, suspicion: self.suspicion) }
        set {
            self.busy = newValue.busy
            self.activations = newValue.activations
            self.suspicion = newValue.suspicion
        }
    }
}

extension WorkerReport {
    var load: WorkerLoad { WorkerLoad(uses: self.workers.map(\.use), waiting: self.waiting) }

    var update: WorkerLoad.Update {
        WorkerLoad.Update(
            node: self.node, boot: self.boot, sequence: self.sequence, roster: self.roster ?? 0, load: self.load)
    }

    /// Whether the two differ at most in their loads.
    func hasRoster(of other: WorkerReport) -> Bool {
        self.departed == other.departed
            && self.workers.elementsEqual(other.workers) { own, other in
                var own = own
                own.use = other.use
                return own == other
            }
    }

    /// False if the update belongs to another roster.
    mutating func apply(_ update: WorkerLoad.Update) -> Bool {
        guard (self.boot, self.roster) == (update.boot, update.roster), self.workers.count == update.load.uses.count
        else { return false }
        guard update.sequence >= self.sequence else { return true }
        self.sequence = update.sequence
        self.waiting = update.load.waiting
        for (index, use) in update.load.uses.enumerated() { self.workers[index].use = use }
        return true
    }
}
