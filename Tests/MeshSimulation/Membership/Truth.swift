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
        /// The times in which it was cut off from the mainland of `Islands`, each with the time that it has to return.
        var absences: [Range<VirtualTime>] = []

        func wasCutOff(in period: ClosedRange<VirtualTime>) -> Bool { self.absences.contains { $0.overlaps(period) } }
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

    /// Notes that a running host is cut off, unless that is known.
    mutating func cutOff(_ host: Int, at now: VirtualTime) {
        guard let id = self.running[host], self.lives[id]?.absences.last?.upperBound != .distantFuture else { return }
        self.lives[id]?.absences.append(now..<VirtualTime.distantFuture)
    }

    /// Ends the absence of a running host, if it is cut off.
    mutating func reconnect(_ host: Int, by deadline: VirtualTime) {
        guard let id = self.running[host], let last = self.lives[id]?.absences.last, last.upperBound == .distantFuture
        else { return }
        self.lives[id]?.absences.removeLast()
        self.lives[id]?.absences.append(last.lowerBound..<deadline)
    }

    func wasCutOff(_ host: Int, in period: ClosedRange<VirtualTime>) -> Bool {
        self.running[host].flatMap { self.lives[$0] }?.wasCutOff(in: period) ?? false
    }

    mutating func disturbed() { self.disturbances += 1 }
}
