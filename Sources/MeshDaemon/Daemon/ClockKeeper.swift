internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshTransport

/// Keeps `wallClock()` at the time on which the members agree, and reports a system clock that differs from it.
struct ClockKeeper {
    private static let peersMax = 4
    private static let period = Duration.seconds(5)
    /// How often the node looks whether its own clock has changed or it has new peers, which makes it compare early.
    private static let glance = Duration.milliseconds(250)
    /// How long a starting node waits for the mesh's time.
    private static let startGrace = Duration.seconds(5)

    let plan: JoiningPlan
    let directory: DataDirectory
    let network: MeshNetwork
    let runtime: Runtime
    let jumps: ClockJumps
    let logger = Logger(label: "clock")

    /// The members that follow this one by id, so that every member is asked by as many as it asks.
    var peers: [NodeID] {
        let members = self.runtime.members
        let local = self.runtime.localNode
        return Array((members.filter { $0 > local } + members.filter { $0 < local }).prefix(Self.peersMax))
    }

    /// Until the task is cancelled.
    func run() async throws {
        var agreement = ClockAgreement()
        var wasOff = false
        let saved = self.directory.savedTime ?? 0
        // The first node to join may come before this one holds its replicas, and must find a time already.
        if self.plan == .create { agreement = ClockAgreement(origin: MeshTime.systemOrigin.lowerBound) }
        while true {
            let peers = self.peers
            let own = MeshTime.systemOrigin
            if agreement.origin == nil {
                // A node that resumes without a saved time has used its own clock so far, and keeps it in a tie.
                let floor = saved == 0 && self.plan == .resume ? own.lowerBound : saved - MeshTime.uptime
                agreement = await self.firstAgreement(own: own, with: peers, floor: floor)
            }
            let clocks = await self.read(peers, self.network.systemTime)
            agreement.compare(own: own, peers: clocks)
            // A node whose peers are only stopped or cut off keeps the agreed time.
            if peers.isEmpty, self.runtime.holdsEveryReplica {
                self.reportJump(by: agreement.error(of: own))
                agreement.compare(own: own, peers: [own])
            }
            if let origin = agreement.origin { self.jumps.adopt(origin) }
            self.report(wasOff: &wasOff)
            guard agreement.origin != nil else {
                try await Task.sleep(for: .milliseconds(20))
                continue
            }
            let error = agreement.error(of: own)
            let due = ContinuousClock.now + (clocks.count == peers.count ? Self.period : .seconds(1))
            // Members that arrive in a mass join displace each other as peers, and each new peer costs a handshake.
            let hasEnoughClocks = clocks.count == Self.peersMax
            repeat {
                try await SharedTimer.sleep(atMost: Self.glance)
            } while .now < due && (hasEnoughClocks || peers == self.peers)
                && abs(agreement.error(of: MeshTime.systemOrigin) - error) <= ClockAgreement.tolerance
        }
    }

    /// Returns once the node has the mesh's time, or no member tells it.
    func untilAgreed() async throws {
        let deadline = ContinuousClock.now + Self.startGrace
        while MeshTime.origin == nil, !self.peers.isEmpty, .now < deadline {
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Sets the time from the first peer that answers. With that peer the node may win elections, so it cannot wait for
    /// silent ones.
    private func firstAgreement(own: ClockAgreement.Reading, with peers: [NodeID], floor: Int64) async -> ClockAgreement
    {
        await withTaskGroup(of: Int64?.self) { group in
            for peer in peers {
                group.addTask {
                    guard let clock = await self.read([peer], self.network.systemTime).first else { return nil }
                    var agreement = ClockAgreement()
                    agreement.compare(own: own, peers: [clock])
                    if let origin = agreement.origin { return origin }
                    // A member that was here before knows which of two clocks is right.
                    let known = await self.read([peer], self.runtime.agreedTime).first
                    return known?.lowerBound ?? ClockAgreement(choosingAmong: [own, clock], floor: floor).origin
                }
            }
            for await case let origin? in group where MeshTime.origin == nil { self.jumps.adopt(origin) }
            return ClockAgreement(origin: MeshTime.origin)
        }
    }

    private func read(_ peers: [NodeID], _ time: @escaping @Sendable (NodeID) async -> UInt64?) async
        -> [ClockAgreement.Reading]
    {
        await withTaskGroup(of: ClockAgreement.Reading?.self) { group in
            for peer in peers {
                group.addTask {
                    let asked = MeshTime.uptime
                    return await time(peer).map { MeshTime.origin(of: $0, readAfter: asked) }
                }
            }
            var readings: [ClockAgreement.Reading] = []
            for await case let reading? in group { readings.append(reading) }
            return readings
        }
    }

    private func reportJump(by milliseconds: Int64) {
        guard abs(milliseconds) >= 1_000 else { return }
        self.logger.warning(
            "the system clock was set, and a mesh of one node follows it",
            metadata: ["by_s": "\(milliseconds / 1_000)"])
    }

    private func report(wasOff: inout Bool) {
        let seconds = ClockReport.ownSeconds
        guard exchange(&wasOff, with: seconds != 0) != wasOff else { return }
        let name = self.runtime.name(of: self.runtime.localNode)
        guard wasOff else { return self.logger.info("the clock of \(name) agrees with the mesh again") }
        let warning = ClockReport.warning(for: name, seconds: seconds)
        self.logger.warning("\(warning.text)", metadata: ["hint": "\(warning.fix)"])
    }
}
