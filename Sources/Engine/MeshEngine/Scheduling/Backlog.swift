internal import MeshCore
internal import MeshJournal
internal import MeshWorkers

/// The `RunWork` of the partitions that one node leads.
struct Backlog {
    /// A queue is not cleaned up for fewer places of runs that have left it.
    private static let stalePlacesMin = 64

    enum Phase: Equatable {
        /// At a gate.
        case gated
        /// Until its due time.
        case delayed
        case queued
        /// The dispatcher is looking for a host.
        case taken
        /// A node has promised an attempt, or has claimed one.
        case hosted(by: NodeID, token: String)
        case stalled
        /// Until its agent's queue is resumed.
        case paused
    }

    struct Entry {
        var work: RunWork
        var partition: Partition
        var phase: Phase
        var since = ContinuousClock.now
        /// When its wait began. A new leader knows that only of a run that has not begun.
        var queuedAt: UInt64

        /// It counts against its agent's backlog.
        var isWaiting: Bool { if case .hosted = self.phase { false } else { self.phase != .stalled } }
    }

    private(set) var entries: [String: Entry] = [:]
    /// The runs that need a look from time to time.
    private(set) var watched: Set<String> = []
    private(set) var stalled: Set<String> = []
    /// By agent.
    private(set) var paused: [String: Set<String>] = [:]
    /// How many runs of each agent have each `RunWork.limits`.
    private(set) var limits: [String: [String?: Int]] = [:]
    /// By agent: the runs that no node executes, and those of them that wait for a worker.
    private(set) var waiting: [String: Int] = [:]
    private(set) var waitingForWorker: [String: Int] = [:]
    private(set) var waitingForRelease: [ReleaseID: Int] = [:]
    var ages = QueueAges()
    private var queues: [RunWork.Queue: FairQueue] = [:]
    /// For each partition whose keys are being read, the runs that were set since that began.
    private var reading: [Partition: Set<String>] = [:]

    /// Takes note of a run's new work. Nil removes it.
    mutating func set(_ work: RunWork?, of run: String, in partition: Partition, at wall: UInt64) {
        self.reading[partition]?.insert(run)
        guard let work else { return self.replace(run, with: nil) }
        let phase: Phase =
            switch work.stage {
            case .gated: .gated
            case .stalled: .stalled
            case .ready(let due): due ?? 0 > wall ? .delayed : .queued
            case .claimed(let host, let token): .hosted(by: NodeID(host) ?? NodeID(high: 0, low: 0), token: token)
            }
        let queuedAt = work.hasBegun ? wall : work.created
        self.replace(run, with: Entry(work: work, partition: partition, phase: phase, queuedAt: queuedAt))
    }

    /// Does nothing if the run's work has changed since `entry` was read. Nil forgets the run.
    mutating func move(_ run: String, from entry: Entry, to phase: Phase?) {
        guard let current = self.entries[run], current.work == entry.work, current.phase == entry.phase else { return }
        self.replace(
            run,
            with: phase.map { Entry(work: entry.work, partition: entry.partition, phase: $0, queuedAt: entry.queuedAt) }
        )
    }

    /// What is known of the partition still counts against the backlog until its keys are read.
    mutating func beginReading(_ partition: Partition) { self.reading[partition] = [] }

    /// A notice that has come since the reading began is newer than the key, also if it has removed the run.
    mutating func read(_ work: RunWork, of run: String, in partition: Partition, at wall: UInt64) {
        if self.reading[partition]?.contains(run) == false { self.set(work, of: run, in: partition, at: wall) }
    }

    /// Forgets the runs that have no key.
    mutating func endReading(_ partition: Partition) {
        guard let current = self.reading.removeValue(forKey: partition) else { return }
        for run in self.entries.filter({ $1.partition == partition && !current.contains($0) }).keys {
            self.replace(run, with: nil)
        }
    }

    mutating func forget(_ partitions: Set<Partition>) {
        for (run, entry) in self.entries.filter({ partitions.contains($0.value.partition) }) {
            self.move(run, from: entry, to: nil)
        }
    }

    /// Takes the next run out of a queue.
    mutating func next(in name: RunWork.Queue) -> (run: String, entry: Entry)? {
        var queue = self.queues.removeValue(forKey: name)
        guard let run = queue?.pop(where: { self.isQueued($0, in: name) }), let entry = self.entries[run] else {
            return nil
        }
        self.queues[name] = queue.take()
        self.move(run, from: entry, to: .taken)
        return self.entries[run].map { (run, $0) }
    }

    func has(_ name: RunWork.Queue) -> Bool { self.queues[name] != nil }

    /// Whether a run with a higher priority may be waiting in the queue.
    func has(_ name: RunWork.Queue, above priority: Int?) -> Bool {
        self.queues[name]?.priority ?? .min > priority ?? 0
    }

    private func isQueued(_ run: String, in name: RunWork.Queue) -> Bool {
        self.entries[run].map { $0.phase == .queued && $0.work.queue == name } ?? false
    }

    private mutating func replace(_ run: String, with entry: Entry?) {
        if let old = self.entries.removeValue(forKey: run) {
            self.count(old, -1)
            if old.phase == .paused { self.paused[old.work.agent]?.remove(run) }
            if self.paused[old.work.agent]?.isEmpty == true { self.paused[old.work.agent] = nil }
        }
        self.watched.remove(run)
        self.stalled.remove(run)
        guard let entry else { return }
        self.entries[run] = entry
        self.count(entry, 1)
        switch entry.phase {
        case .queued: self.enqueue(run, entry.work)
        case .delayed, .hosted: self.watched.insert(run)
        case .gated: if entry.work.suspectGate != nil { self.watched.insert(run) }
        case .stalled: self.stalled.insert(run)
        case .paused: self.paused[entry.work.agent, default: []].insert(run)
        case .taken: break
        }
    }

    private mutating func count(_ entry: Entry, _ change: Int) {
        func add(to count: inout Int?) { count = (count ?? 0) + change == 0 ? nil : (count ?? 0) + change }
        add(to: &self.limits[entry.work.agent, default: [:]][entry.work.limits])
        if self.limits[entry.work.agent]?.isEmpty == true { self.limits[entry.work.agent] = nil }
        if entry.isWaiting {
            add(to: &self.waiting[entry.work.agent])
            self.ages.add(
                change, to: .init(agent: entry.work.agent, isGated: entry.phase == .gated || entry.phase == .paused),
                since: entry.queuedAt)
        }
        if entry.work.needsWorker, entry.phase == .queued || entry.phase == .taken {
            add(to: &self.waitingForWorker[entry.work.agent])
            if let release = entry.work.need?.release { add(to: &self.waitingForRelease[release]) }
        }
    }

    private mutating func enqueue(_ run: String, _ work: RunWork) {
        var queue = self.queues.removeValue(forKey: work.queue) ?? FairQueue()
        queue.add(run, owner: work.owner ?? "", priority: work.priority ?? 0, created: work.created)
        // Runs that end while no worker takes any would otherwise leave their places for ever.
        if queue.count > 2 * (self.waiting[work.agent] ?? 0) + Self.stalePlacesMin {
            queue.keep { self.isQueued($0, in: work.queue) }
        }
        self.queues[work.queue] = queue
    }
}
