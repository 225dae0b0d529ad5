internal import DequeModule
internal import MeshCore
internal import MeshRaft

/// The disk of a host with all its groups, as `GroupStorage` promises it: one write-ahead log in the order of the jobs, one
/// fsync for all that waits.
///
/// What a process reads is what was written; what a crash leaves is what was synced and, after a power cut, some of the
/// rest, never anything without what came before it. Of states it leaves what was flushed. Kept is what was written, with
/// what takes back the rest: crashes are rarer than writes.
struct HostDisk: BootDisk {
    typealias Image = ReplicaImage<KeyValueStore>

    private struct Group: Sendable {
        let id: ReplicaID
        let incarnation: GroupIncarnation
        /// As the process sees it; nil once it is being removed.
        var current: Image?
        /// On the platter: whether it was created there, where its log ends, and what a watermark would say.
        var isDurable = false
        var durableEnd: LogPosition
        var durable = DiskWatermark()
        /// Written now and then to a file of its own.
        var watermark = DiskWatermark()
        /// The platter some time ago, for disks that lose what they said was safe.
        var earlier: Image?
    }

    private struct Reader: Hashable, Sendable {
        var group: GroupID
        var receiver: ReplicaID
    }

    private enum Change: Sendable {
        case create
        case write(DiskUndo<KeyValueStore>, DiskWatermark)
        case remove(Image?)
    }

    private struct Unsynced: Sendable {
        var group: GroupID
        var change: Change
        var answer: GroupAnswer.Result?
    }

    let id: NodeID
    private let flaw: DiskFlaw?
    var bootEpoch: UInt64 = 0
    var knownBoots = KnownBoots()
    /// By number; the disk is small.
    private var groups: [Group?]
    private var tombstones: [(incarnation: GroupIncarnation, addedAt: LogIndex, term: Term)?]
    private var unsynced: Deque<Unsynced> = []
    /// So many of them are on the platter, and nobody has been told.
    private var hardened = 0
    private var watermarkAt = VirtualTime.zero
    private var earlierAt = VirtualTime.zero
    /// Snapshots being read.
    private var reading: [Reader: (position: LogPosition, bytes: [UInt8])] = [:]

    init(id: NodeID, groups: Int, flaw: DiskFlaw? = nil) {
        self.id = id
        self.flaw = flaw
        self.groups = Array(repeating: nil, count: groups)
        self.tombstones = Array(repeating: nil, count: groups)
    }

    var unsyncedCount: Int { self.unsynced.count }

    func image(of group: GroupID) -> Image? { self.groups[Int(group.number)]?.current }

    /// What is on the platter of a replica, if it is the one meant.
    func copy(of position: LogPosition, in group: GroupID, as id: ReplicaID) -> LogSafety.Copy? {
        guard let found = self.groups[Int(group.number)], found.id == id, found.isDurable else { return nil }
        // What was written since may have replaced entries that the platter still has.
        let isSynced = found.durableEnd.index >= position.index && found.durableEnd.term >= position.term
        return LogSafety.Copy(
            last: found.durableEnd, isHolder: isSynced && found.current?.holds(position) ?? true)
    }

    /// How many voters a group has by what is on the platter, if its replica here is one of them.
    func votersKnown(of group: GroupID) -> Int? {
        guard let found = self.groups[Int(group.number)], let replicas = self.durable(group)?.history.latest.replicas,
            replicas.isVoter(found.id)
        else { return nil }
        return replicas.voters.count
    }

    /// What is on the platter of a group.
    private func durable(_ group: GroupID) -> Image? {
        guard let found = self.groups[Int(group.number)], found.isDurable else { return nil }
        var image = found.current
        for unsynced in self.unsynced.dropFirst(self.hardened).reversed() where unsynced.group == group {
            switch unsynced.change {
            case .create: break
            case .write(let undo, _): image?.revert(undo)
            case .remove(let removed): image = removed
            }
        }
        return image
    }

    // MARK: Jobs

    /// Does one job as the process sees it. What is answered without an fsync is returned.
    mutating func perform(_ job: GroupJob) -> GroupAnswer.Result? {
        switch job.work {
        case .create(let fresh):
            var image = Image(replicas: fresh.history.latest.replicas)
            image.state = fresh.state
            self.groups[Int(job.group.number)] = Group(
                id: fresh.id, incarnation: fresh.incarnation, current: image, durableEnd: image.last)
            self.unsynced.append(Unsynced(group: job.group, change: .create, answer: .created))
        case .write(let write): self.write(.log(write), job.group, answer: .stored(through: write.sequence))
        case .apply(let batch, let position):
            self.groups[Int(job.group.number)]?.current?.perform(.applied(batch, through: position.index))
            return .applied(through: position.index)
        case .load(let request):
            return self.image(of: job.group).map { .loaded(request.purpose, $0.load(request)) }
        case .read(let number, let reads):
            return self.image(of: job.group).map { image in .read(number, reads.map(image.machine.read)) }
        case .dropLog(let index):
            self.write(.drop(index, isEarly: self.flaw == .logDroppedBeforeFlush), job.group)
        case .snapshot(let effect): return self.perform(effect, job.group).map { .snapshot($0) }
        case .remove:
            let image = self.image(of: job.group)
            self.groups[Int(job.group.number)]?.current = nil
            self.unsynced.append(Unsynced(group: job.group, change: .remove(image), answer: .removed))
        }
        return nil
    }

    private mutating func write(
        _ write: DiskWrite<KeyValueStore>, _ group: GroupID, answer: GroupAnswer.Result? = nil
    ) {
        let place = Int(group.number)
        let (undo, mark) = self.groups[place]?.current?.marked(write) ?? (.nothing, DiskWatermark())
        self.unsynced.append(Unsynced(group: group, change: .write(undo, mark), answer: answer))
    }

    private mutating func perform(_ effect: SnapshotEffect, _ group: GroupID) -> SnapshotInput? {
        switch effect {
        case .open(let receiver):
            guard let image = self.image(of: group) else { return nil }
            let term = image.entry(at: image.applied)?.term ?? image.base.term
            let position = LogPosition(index: image.applied, term: term)
            self.reading[Reader(group: group, receiver: receiver)] = (position, image.machine.snapshot)
            return .opened(to: receiver, position)
        case .readChunk(let receiver, let position, let offset, let bytesMax):
            guard let open = self.reading[Reader(group: group, receiver: receiver)], open.position == position else {
                return .failed(to: receiver)
            }
            let start = min(Int(offset), open.bytes.count)
            let end = min(start + bytesMax, open.bytes.count)
            return .chunkRead(
                to: receiver, position, offset: offset, bytes: Array(open.bytes[start..<end]),
                isLast: end == open.bytes.count)
        case .close(let receiver):
            self.reading[Reader(group: group, receiver: receiver)] = nil
            return nil
        case .begin, .chunk, .discard:
            self.write(.install(effect), group)
            return nil
        case .finish(let position, _):
            self.write(.install(effect), group, answer: .snapshot(.installed(position)))
            return nil
        }
    }

    // MARK: Fsync

    /// The first `count` changes are on the platter now.
    mutating func synced(_ count: Int, at now: VirtualTime, keepsHistory: Bool) -> [GroupAnswer] {
        var answers: [GroupAnswer] = []
        for _ in 0..<min(count, self.unsynced.count) {
            let unsynced = self.unsynced.removeFirst()
            self.hardened = max(0, self.hardened - 1)
            self.harden(unsynced)
            if let answer = unsynced.answer { answers.append(GroupAnswer(unsynced.group, answer)) }
        }
        guard keepsHistory else { return answers }
        if self.watermarkAt + .milliseconds(100) <= now {
            self.watermarkAt = now
            for place in self.groups.indices {
                guard let group = self.groups[place], group.isDurable else { continue }
                self.groups[place]?.watermark = group.durable
            }
        }
        if self.earlierAt + .seconds(1) <= now {
            self.earlierAt = now
            for place in self.groups.indices {
                let durable = self.durable(GroupID(UInt32(place)))
                self.groups[place]?.earlier = durable
            }
        }
        return answers
    }

    /// The states of all groups, which share a table, go to a file; the log before them.
    mutating func flush() {
        self.hardened = self.unsynced.count
        for place in self.groups.indices { self.groups[place]?.current?.flush() }
    }

    private mutating func harden(_ unsynced: Unsynced) {
        let place = Int(unsynced.group.number)
        switch unsynced.change {
        case .create: self.groups[place]?.isDurable = true
        case .write(_, let mark):
            self.groups[place]?.durableEnd = mark.last
            self.groups[place]?.durable = mark
        case .remove(let image):
            guard let group = self.groups[place] else { return }
            self.tombstones[place] = (group.incarnation, group.id.addedAt, image?.state.term ?? .max)
            self.groups[place] = nil
        }
    }

    // MARK: Faults

    /// The process is gone; the kernel writes the first `count` of what it has.
    mutating func lose(keeping count: Int) {
        _ = self.synced(max(count, self.hardened), at: .zero, keepsHistory: false)
        while let unsynced = self.unsynced.popLast() {
            let place = Int(unsynced.group.number)
            switch unsynced.change {
            case .create: self.groups[place] = nil
            case .write(let undo, _): self.groups[place]?.current?.revert(undo)
            case .remove(let image): self.groups[place]?.current = image
            }
        }
        if self.flaw != .stateAheadOfLog {
            for place in self.groups.indices { self.groups[place]?.current?.loseUnflushed() }
        }
        self.reading = [:]
    }

    /// A copy of the platter: what only the kernel has is not in it.
    var copied: HostDisk {
        var copy = self
        copy.lose(keeping: 0)
        return copy
    }

    /// The disk forgets what it had said was safe. Returns the groups of which it would be noticed.
    mutating func loseSynced() -> [Int] {
        var lost: [Int] = []
        for place in self.groups.indices {
            // Promises that no watermark has seen are not covered (docs/internals/storage.md).
            guard let group = self.groups[place], var earlier = group.earlier, earlier.writes < group.durable.writes
            else { continue }
            self.groups[place]?.watermark = group.durable
            earlier.loseUnflushed()
            earlier.remember(group.durable)
            self.groups[place]?.current = earlier
            self.groups[place]?.durableEnd = earlier.last
            self.groups[place]?.durable = earlier.mark
            lost.append(place)
        }
        return lost
    }

    // MARK: Starting

    /// After a crash: nothing is on the disk that is not on the platter.
    func recovered(settings: RaftSettings) -> [RecoveredGroup] {
        var found: [RecoveredGroup] = []
        for place in self.groups.indices {
            let id = GroupID(UInt32(place))
            if let group = self.groups[place], let image = group.current {
                found.append(
                    .replica(
                        image.recovered(
                            group: id, incarnation: group.incarnation, id: group.id, settings: settings,
                            watermark: group.watermark)))
            } else if let (incarnation, addedAt, term) = self.tombstones[place] {
                found.append(.removed(id, incarnation, addedAt: addedAt, in: term))
            }
        }
        return found
    }
}

extension ReplicaImage {
    /// Performs a write, and says how far the log is with it: to ask afterwards would copy the image.
    fileprivate mutating func marked(_ write: DiskWrite<Machine>) -> (DiskUndo<Machine>, DiskWatermark) {
        (self.perform(write), self.mark)
    }
}

/// What a disk does wrong on purpose. For tests only; no command line reaches it.
public enum DiskFlaw: String, Sendable, CaseIterable {
    /// A power cut takes the end of the log and leaves the state that was made from it, as if they lay in two files.
    case stateAheadOfLog
    /// The log is dropped up to what is applied, though only memory has the state.
    case logDroppedBeforeFlush
}

extension RecoveredGroup {
    var group: GroupID {
        switch self {
        case .replica(let recovered): recovered.group
        case .removed(let group, _, _, _), .damaged(let group, _): group
        }
    }
}
