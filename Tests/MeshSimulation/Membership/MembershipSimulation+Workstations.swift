internal import MeshCore
internal import MeshMembership

/// Members that cannot be dialled. `DetectionBound` checks that they are found dead in time, like any other member.
extension MembershipSimulation {
    public static let workstationCheck = "a connected workstation is not suspected"

    /// In a healthy run nobody accuses a workstation that has been connected throughout the probe to a member that the
    /// accuser knows.
    func violation(by change: MemberChange, on host: Int) -> Violation? {
        guard self.truth.isHealthyRun, change.to == .suspect, let observer = self.hosts[host].process,
            change.accuser == observer.membership.local.id, let life = self.truth.lives[change.id],
            self.routers.hides(life.host), let workstation = self.hosts[life.host].process,
            workstation.boot == change.boot, !workstation.membership.isLeaving
        else { return nil }
        let probeLength = self.scenario.configuration.probeInterval * (Int(change.localHealth) + 1)
        let link = workstation.links.first { link in
            guard link.isOpen, self.now - link.openedAt > probeLength, let peer = self.hosts[link.host].process,
                peer.boot == link.boot, !peer.membership.isLeaving,
                let known = observer.membership.member(peer.membership.local.id)
            else { return false }
            return known.state == .alive && known.description.boot == peer.boot && change.at - known.since > probeLength
        }
        return link.map {
            Violation(
                Self.workstationCheck, at: self.now, host: host,
                "suspects host \(life.host), whose stream to host \($0.host) has been open since \($0.openedAt)")
        }
    }

    /// Tells the truth who is cut off, after a process has started or stopped.
    ///
    /// A host that has met members gets two push/pull intervals to return, as after any partition. One that has met nobody
    /// holds no wrong belief, and joins like a newcomer.
    mutating func noteIslands() {
        guard self.scenario.workstations > 0 else { return }
        let mainland = Islands(of: self).mainland
        let healing = self.scenario.configuration.pushPullInterval * 2
        let servers = mainland.filter { !self.routers.hides($0) }.map { self.hosts[$0].disk.id }
        let firstStart = servers.compactMap { self.truth.lives[$0]?.since }.min() ?? self.now
        for host in self.truth.runningHosts {
            guard mainland.contains(host), let membership = self.hosts[host].process?.membership else {
                self.truth.cutOff(host, at: self.now)
                continue
            }
            let hasMetMembers = membership.members.count > 1
            self.truth.reconnect(host, by: hasMetMembers ? self.now + healing : self.now)
            // Its last server has gone before it heard that another is back. That one has had only part of the time.
            let knowsServer = servers.contains { [.alive, .suspect].contains(membership.state(of: $0)) }
            if hasMetMembers, !knowsServer, self.now < firstStart + healing {
                self.truth.cutOff(host, at: self.now)
                self.truth.reconnect(host, by: firstStart + healing)
            }
        }
    }

    /// As `MeshNetwork.stayAcquainted` does, a node that has joined dials each seed at whose address it knows no live member.
    /// The pause between two rounds doubles from a probe interval to a push/pull interval.
    mutating func stayAcquainted(_ host: Int, after pause: Duration) {
        guard let process = self.hosts[host].process else { return }
        let configuration = self.scenario.configuration
        guard process.hasJoined || process.joinAttempts == 0 else {
            return self.remind(host, .stayAcquainted(after: pause), after: pause)
        }
        let live = process.membership.members.filter { $0.state == .alive || $0.state == .suspect }
        var elapsed = Duration.zero
        for seed in 0..<Scenario.seedHosts
        where seed != host && !live.contains(where: { $0.description.endpoint == Host.endpoint(of: seed) }) {
            self.remind(host, .knock(seed), after: elapsed)
            // The daemon dials one after the other, so a silent seed delays the rest.
            if !self.hosts[seed].isPowered { elapsed += SimulatedStreams.connectTimeout }
        }
        let next = min(pause * 2, configuration.pushPullInterval)
        self.remind(host, .stayAcquainted(after: next), after: elapsed + next)
    }

    /// The planted bug `staleWitness`: a stream ping to a workstation that is gone is answered in its name.
    mutating func answerForAbsent(_ frame: ArraySlice<UInt8>, to peer: NodeID, on host: Int) {
        guard let life = self.truth.lives[peer], !life.isRunning, self.routers.hides(life.host),
            frame.dropFirst().first == MessageKind.streamPing.rawValue
        else { return }
        // The version, the kind, and the sequence number.
        var pong = Array(frame.prefix(6))
        pong[1] = MessageKind.streamPong.rawValue
        let buffer = self.pool.store(pong[...])
        self.receive(frame: buffer, from: peer, on: host)
    }
}
