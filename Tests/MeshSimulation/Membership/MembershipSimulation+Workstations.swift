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
        for host in self.truth.runningHosts {
            guard mainland.contains(host) else {
                self.truth.cutOff(host, at: self.now)
                continue
            }
            let hasMetMembers = self.hosts[host].process?.membership.members.count != 1
            let healing = hasMetMembers ? self.scenario.configuration.pushPullInterval * 2 : .zero
            self.truth.reconnect(host, by: self.now + healing)
        }
    }

    /// As the daemon does, a workstation keeps asking for its seeds while it holds none of them to be alive.
    mutating func stayAcquainted(_ host: Int) {
        guard let process = self.hosts[host].process else { return }
        let knowsSeed = self.truth.running.prefix(Scenario.seedHosts).contains { id in
            id.flatMap { process.membership.state(of: $0) } == .alive
        }
        if !knowsSeed, process.hasJoined {
            process.hasJoined = false
            self.join(host)
        }
        self.remind(host, .stayAcquainted, after: self.scenario.configuration.pushPullInterval)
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
