public import MeshCore

/// What is really so, against which the checks hold what the nodes believe.
public struct Truth: Sendable {
    /// The last life of a node.
    public struct Life: Sendable {
        public var host: Int
        public var boot: Boot
        /// The number of the process on its host.
        public var process: UInt32
        public var since: VirtualTime
        public var isRunning = true
        public var isPaused = false
    }

    public private(set) var lives: [NodeID: Life] = [:]
    /// The running nodes by host.
    public private(set) var running: [NodeID?]
    /// Hosts that a fault aims at in this run.
    public let impaired: Set<Int>
    /// Nothing but ordinary life happens in this run.
    public let isHealthyRun: Bool
    /// Raised by whatever may keep nodes from agreeing for a while.
    public private(set) var disturbances = 0

    init(hosts: Int, impaired: Set<Int>, isHealthyRun: Bool) {
        self.running = Array(repeating: nil, count: hosts)
        self.impaired = impaired
        self.isHealthyRun = isHealthyRun
    }

    public var runningHosts: [Int] { self.running.indices.filter { self.running[$0] != nil } }

    public func isRunning(_ id: NodeID, boot epoch: UInt64) -> Bool {
        guard let life = self.lives[id] else { return false }
        return life.isRunning && life.boot.epoch == epoch
    }

    mutating func started(_ id: NodeID, boot: Boot, process: UInt32, on host: Int, at now: VirtualTime) {
        self.lives[id] = Life(host: host, boot: boot, process: process, since: now)
        self.running[host] = id
        self.disturbances += 1
    }

    mutating func stopped(_ host: Int) {
        if let id = self.running[host] { self.lives[id]?.isRunning = false }
        self.running[host] = nil
        self.disturbances += 1
    }

    mutating func paused(_ host: Int, _ isPaused: Bool) {
        if let id = self.running[host] { self.lives[id]?.isPaused = isPaused }
        self.disturbances += 1
    }

    mutating func disturbed() { self.disturbances += 1 }
}
