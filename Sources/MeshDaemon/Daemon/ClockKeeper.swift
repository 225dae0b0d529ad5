internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshTransport

/// Keeps `wallClock()` at the time on which the members agree, and reports a system clock that differs from it.
struct ClockKeeper {
    private static let peersMax = 4
    private static let period = Duration.seconds(5)
    /// How often the node looks whether its own clock or its peers have changed, which makes it compare at once.
    private static let glance = Duration.milliseconds(250)
    /// How long a starting node waits for a clock that agrees with another.
    private static let startGrace = Duration.seconds(5)

    let network: MeshNetwork
    let runtime: Runtime
    let logger = Logger(label: "clock")

    /// The members that follow this one by id, so that every member is asked by as many as it asks.
    private var peers: [NodeID] {
        let (members, local) = (self.runtime.members, self.runtime.localNode)
        return Array((members.filter { $0 > local } + members.filter { $0 < local }).prefix(Self.peersMax))
    }

    /// Until the task is cancelled.
    func run() async throws {
        var agreement = ClockAgreement()
        var (undecidedSince, wasOff) = (ContinuousClock.Instant?.none, false)
        while true {
            let (peers, own) = (self.peers, MeshTime.systemOrigin)
            agreement.compare(own: own, peers: await self.read(peers, self.network.systemTime))
            if peers.isEmpty {
                // A node that is only cut off keeps the agreed time.
                if agreement.origin != nil, await self.isOnlyMember { agreement = ClockAgreement() }
            } else if agreement.origin == nil {
                let since = undecidedSince ?? .now
                undecidedSince = since
                // A member that was here before may know which of two clocks is right.
                let known = self.runtime.isCatchingUp ? await self.read(peers, self.runtime.agreedTime).first : nil
                let isDecided = !self.runtime.isCatchingUp || .now - since >= Self.startGrace
                agreement = ClockAgreement(origin: (known ?? (isDecided ? own : nil))?.lowerBound)
            }
            MeshTime.origin = agreement.origin
            self.report(wasOff: &wasOff)
            let (error, due) = (agreement.error(of: own), ContinuousClock.now + Self.period)
            repeat {
                let isStarting = agreement.origin == nil && self.runtime.isCatchingUp
                try await Task.sleep(for: isStarting ? .milliseconds(10) : Self.glance)
            } while agreement.origin != nil && .now < due && peers == self.peers
                && abs(agreement.error(of: MeshTime.systemOrigin) - error) <= ClockAgreement.tolerance
        }
    }

    /// Returns once the node has the mesh's time, or has no member to ask for it.
    func untilAgreed() async throws {
        while MeshTime.origin == nil, !self.peers.isEmpty { try await Task.sleep(for: .milliseconds(5)) }
    }

    private var isOnlyMember: Bool {
        get async {
            await self.network.members().allSatisfy { $0.state == .left || $0.description.id == self.runtime.localNode }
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

    private func report(wasOff: inout Bool) {
        let seconds = ClockReport.ownSeconds
        guard exchange(&wasOff, with: seconds != 0) != wasOff else { return }
        let name = self.runtime.name(of: self.runtime.localNode)
        guard wasOff else { return self.logger.info("the clock of \(name) agrees with the mesh again") }
        let warning = ClockReport.warning(for: name, seconds: seconds)
        self.logger.warning("\(warning.text)", metadata: ["hint": "\(warning.fix)"])
    }
}
