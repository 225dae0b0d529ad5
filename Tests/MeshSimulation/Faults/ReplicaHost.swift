internal import MeshCore
internal import MeshRaft

/// What a disk holds of its node's starts, and of those of the others.
protocol BootDisk: Sendable {
    var id: NodeID { get }
    var bootEpoch: UInt64 { get set }
    var knownBoots: KnownBoots { get }
}

/// A machine with a clock, a disk, and at most one process.
final class ReplicaHost<Disk: BootDisk, Process> {
    let clock: NodeClock
    var disk: Disk
    var copy: Disk?
    /// By how many milliseconds the wall clock is wrong.
    var wallError: Int64 = 0
    var isSlow = false
    /// It never starts again.
    var isGone = false
    /// The disk is an old copy, not started since.
    var isRestored = false
    var lives: UInt32 = 0
    var process: Process?

    init(clock: NodeClock, disk: Disk) {
        self.clock = clock
        self.disk = disk
    }

    /// Puts the copy of the disk back, if all other hosts would notice: each has met a boot that the copy will count
    /// again. docs/internals/testing.md says what is not noticed.
    func restore(among hosts: [ReplicaHost]) -> Bool {
        guard let copy = self.copy, self.process == nil, copy.id == self.disk.id,
            hosts.allSatisfy({ $0 === self || ($0.disk.knownBoots.epoch(of: copy.id) ?? 0) > copy.bootEpoch })
        else { return false }
        (self.disk, self.isRestored) = (copy, true)
        return true
    }

    /// The first start of a restored disk shows an epoch that all hosts know. A later one may not, if a host has
    /// not met the first: then a person must have set the node up anew.
    func startsAsFork(among hosts: [ReplicaHost]) -> Bool {
        defer { self.isRestored = false }
        return self.isRestored || hosts.allSatisfy { $0 === self || $0.disk.knownBoots.isForked(self.disk.id) }
    }
}
