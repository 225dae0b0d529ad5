internal import DequeModule
internal import HeapModule
internal import MeshCore

/// The `RunWork` of the partitions that one node leads. Each agent's owners take turns, each with its oldest run.
struct Backlog {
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
    }

    struct Entry {
        var work: RunWork
        var partition: Partition
        var phase: Phase
        var since = ContinuousClock.now

        /// It counts against its agent's backlog.
        var isWaiting: Bool { if case .hosted = self.phase { false } else { true } }
    }

    private struct Place: Comparable {
        var created: UInt64
        var number: Int
        var run: String

        static func < (left: Place, right: Place) -> Bool {
            (left.created, left.number) < (right.created, right.number)
        }
    }

    /// A place stays here when its run leaves the queue, and is skipped.
    private struct Queue {
        var places: [String: Heap<Place>] = [:]
        var owners: Deque<String> = []
        var placeCount = 0
    }

    private(set) var entries: [String: Entry] = [:]
    /// The runs that need a look from time to time.
    private(set) var watched: Set<String> = []
    /// By agent: the runs that no node executes, and those of them that wait for a worker.
    private(set) var waiting: [String: Int] = [:]
    private(set) var waitingForWorker: [String: Int] = [:]
    private var queues: [RunWork.Queue: Queue] = [:]
    private var lastNumber = 0

    /// Takes note of a run's new work. Nil removes it.
    mutating func set(_ work: RunWork?, of run: String, in partition: Partition, at wall: UInt64) {
        guard let work else { return self.replace(run, with: nil) }
        let phase: Phase =
            switch work.stage {
            case .gated: .gated
            case .ready(let due): due ?? 0 > wall ? .delayed : .queued
            case .claimed(let host, let token): .hosted(by: NodeID(host) ?? NodeID(high: 0, low: 0), token: token)
            }
        self.replace(run, with: Entry(work: work, partition: partition, phase: phase))
    }

    /// Does nothing if the run's work has changed since `entry` was read. Nil forgets the run.
    mutating func move(_ run: String, from entry: Entry, to phase: Phase?) {
        guard let current = self.entries[run], current.work == entry.work, current.phase == entry.phase else { return }
        self.replace(run, with: phase.map { Entry(work: entry.work, partition: entry.partition, phase: $0) })
    }

    mutating func forget(_ partitions: Set<Partition>) {
        for (run, entry) in self.entries.filter({ partitions.contains($0.value.partition) }) {
            self.move(run, from: entry, to: nil)
        }
    }

    /// Takes the next run out of a queue.
    mutating func next(in name: RunWork.Queue) -> (run: String, entry: Entry)? {
        while let owner = self.queues[name]?.owners.popFirst() {
            guard let place = self.queues[name]?.places[owner]?.popMin() else { continue }
            self.queues[name]?.placeCount -= 1
            let entry = self.entries[place.run].flatMap { $0.phase == .queued ? $0 : nil }
            if self.queues[name]?.places[owner]?.isEmpty == true {
                self.queues[name]?.places[owner] = nil
            } else if entry == nil {
                self.queues[name]?.owners.prepend(owner)
            } else {
                self.queues[name]?.owners.append(owner)
            }
            guard let entry else { continue }
            self.move(place.run, from: entry, to: .taken)
            return self.entries[place.run].map { (place.run, $0) }
        }
        self.queues[name] = nil
        return nil
    }

    func has(_ name: RunWork.Queue) -> Bool { self.queues[name] != nil }

    private mutating func replace(_ run: String, with entry: Entry?) {
        if let old = self.entries.removeValue(forKey: run) { self.count(old, -1) }
        self.watched.remove(run)
        guard let entry else { return }
        self.entries[run] = entry
        self.count(entry, 1)
        switch entry.phase {
        case .queued: self.enqueue(run, entry.work)
        case .delayed, .hosted: self.watched.insert(run)
        case .gated: if entry.work.suspectGate != nil { self.watched.insert(run) }
        case .taken: break
        }
    }

    private mutating func count(_ entry: Entry, _ change: Int) {
        func add(to count: inout Int?) { count = (count ?? 0) + change == 0 ? nil : (count ?? 0) + change }
        if entry.isWaiting { add(to: &self.waiting[entry.work.agent]) }
        if entry.work.needsWorker, entry.phase == .queued || entry.phase == .taken {
            add(to: &self.waitingForWorker[entry.work.agent])
        }
    }

    private mutating func enqueue(_ run: String, _ work: RunWork) {
        var queue = self.queues.removeValue(forKey: work.queue) ?? Queue()
        let owner = work.owner ?? ""
        if queue.places[owner] == nil { queue.owners.append(owner) }
        self.lastNumber += 1
        queue.places[owner, default: Heap()].insert(Place(created: work.created, number: self.lastNumber, run: run))
        queue.placeCount += 1
        // Runs that end while no worker takes any would otherwise leave their places for ever.
        if queue.placeCount > 2 * (self.waiting[work.agent] ?? 0) + 64 {
            queue.places = queue.places.mapValues { places in
                var seen: Set<String> = []
                return Heap(
                    places.unordered.filter { self.entries[$0.run]?.phase == .queued && seen.insert($0.run).inserted })
            }
            .filter { !$0.value.isEmpty }
            queue.owners.removeAll { [places = queue.places] in places[$0] == nil }
            queue.placeCount = queue.places.values.reduce(0) { $0 + $1.count }
        }
        self.queues[work.queue] = queue
    }
}
