internal import MeshCore

/// A process that a signal can stop for a while.
protocol PausableProcess: AnyObject {
    var life: UInt32 { get }
    var pausedUntil: VirtualTime? { get set }
}

/// The faults that the simulations of consensus and of whole nodes inflict in the same way.
protocol ReplicaSimulation {
    associatedtype Disk: BootDisk
    associatedtype Process: PausableProcess

    var plan: ConsensusFaultPlan { get }
    var now: VirtualTime { get }
    var hosts: [ReplicaHost<Disk, Process>] { get }
    var places: [NodeID: Int] { get set }
    var checks: ConsensusChecks { get set }
    var network: SimulatedNetwork { get set }
    var random: RandomSource { get set }
    var losesLeaders: Bool { get set }

    mutating func startProcess(on host: Int)
    mutating func stop(_ host: Int, losesUnsynced: Bool)
    /// Gives the host an empty disk, and so a new identity.
    mutating func setUpAnew(_ host: Int)
    mutating func scheduleResume(of host: Int, life: UInt32, at time: VirtualTime)
    mutating func resume(_ host: Int, life: UInt32)
    /// Whether every group survives the loss of this host's disk.
    func isSpare(_ host: Int) -> Bool
}

extension ReplicaSimulation {
    /// Counts a start of the host. Returns false if its process runs already, or never starts again.
    mutating func beginLife(of host: Int) -> Bool {
        guard self.hosts[host].process == nil, !self.hosts[host].isGone else { return false }
        if self.checks.isRolledBack(host), !self.hosts[host].startsAsFork(among: self.hosts) { self.setUpAnew(host) }
        self.hosts[host].lives += 1
        self.hosts[host].disk.bootEpoch += 1
        return true
    }

    mutating func pause(_ host: Int, for length: Duration) {
        guard let process = self.hosts[host].process else { return }
        let until = self.now + length
        if let already = process.pausedUntil, already >= until { return }
        process.pausedUntil = until
        self.scheduleResume(of: host, life: process.life, at: until)
    }

    mutating func restore(_ host: Int) {
        guard self.hosts[host].restore(among: self.hosts) else { return }
        self.checks.damaged(host)
        self.checks.rolledBack(host)
    }

    mutating func healAll() {
        self.network.healAll()
        self.losesLeaders = false
        for host in self.hosts.indices {
            self.hosts[host].isSlow = false
            self.hosts[host].wallError = 0
            if let process = self.hosts[host].process {
                guard process.pausedUntil != nil else { continue }
                process.pausedUntil = self.now
                self.resume(host, life: process.life)
            } else {
                self.startProcess(on: host)
            }
        }
        // A node that everybody refuses, because its disk went back, is set up anew.
        for host in self.hosts.indices where self.checks.isRolledBack(host) {
            self.stop(host, losesUnsynced: true)
            self.setUpAnew(host)
            self.startProcess(on: host)
        }
        guard self.plan.kinds.contains(.gone) else { return }
        let gone = self.random.below(self.hosts.count)
        guard self.isSpare(gone) else { return }
        self.stop(gone, losesUnsynced: true)
        self.hosts[gone].isGone = true
        self.places[self.hosts[gone].disk.id] = nil
    }
}
