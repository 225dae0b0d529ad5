internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshTransport

/// What the reports of the paths to other members mean: a value, so that every case can be tested without a network.
struct PeerChecks {
    struct Peer: Sendable {
        var name: String
        var endpoint: Endpoint
        var version: String
        var report: PathReport
        /// It holds no replicas, so nobody needs to dial it.
        var isWorkstation = false
        var advertisedFault: AddressFault?

        /// What is wrong with its address, if this node cannot dial it.
        ///
        /// One dial that nobody answers may be the fault of one link, so then the peer's own findings decide.
        var wrongAddress: AddressFault? {
            guard let dial = self.report.outwardDial, dial.outcome.isFailure else { return nil }
            if self.advertisedFault?.isWrongAddress == true { return self.advertisedFault }
            return dial.outcome == .stranger ? AddressFault([dial]) : nil
        }

        /// Whether datagrams and dials to its address can be expected to arrive.
        var isAddressable: Bool {
            guard self.report.outwardDial?.outcome.isFailure == true else { return true }
            return !self.isWorkstation && self.wrongAddress == nil
        }
    }

    /// Clocks matter for what expires and for reading logs side by side.
    private static let skewMax = Duration.milliseconds(500)
    private static let skewProblem = Duration.seconds(10)

    let own: (name: String, endpoint: Endpoint, version: String)
    let peers: [Peer]
    var isWorkstation = false
    var advertisedFault: AddressFault?
    var boundPort: UInt16?

    func findings() -> [Finding] {
        guard !self.peers.isEmpty else { return [Finding(.fine, "members", self.own.name, "no other member to check")] }
        return self.answers() + self.wrongAddresses() + self.datagrams() + self.sizes() + self.dials()
            + self.outwardDials() + self.clocks() + self.versions()
    }

    private var answering: [Peer] { self.peers.filter { $0.report.roundTrip != nil } }

    private func place(_ peer: Peer) -> String { "\(peer.name) at \(peer.endpoint)" }

    private func answers() -> [Finding] {
        let silent = self.peers.filter { $0.report.roundTrip == nil && $0.isAddressable }
        let findings = silent.map {
            Finding(
                .problem, "members", self.place($0), "does not answer over a stream",
                fix: "allow TCP port \($0.endpoint.port) to it, and check whether it is overloaded: meshnode "
                    + "status --why \($0.name)")
        }
        guard silent.isEmpty, !self.answering.isEmpty else { return findings }
        let slowest = self.answering.compactMap(\.report.roundTrip).max().map { $0.inSeconds * 1000 }
        return [
            Finding(
                .fine, "members", self.own.name,
                "\(self.answering.count) answer over their streams, the slowest within \(Human.milliseconds(slowest))")
        ]
    }

    // MARK: addresses

    /// The dials of workstations do not count, since the servers that reach this node may be down.
    private var ownWrongAddress: AddressFault? {
        let dials = self.peers.filter { !$0.isWorkstation }.compactMap(\.report.dial)
        let fault = dials.isEmpty ? self.advertisedFault : AddressFault(dials, boundPort: self.boundPort)
        return fault?.isWrongAddress == true ? fault : nil
    }

    /// Whether datagrams and dials from the peer to this node's address can be expected to arrive.
    private func isAddressable(from peer: Peer) -> Bool {
        guard peer.report.dial?.outcome.isFailure == true else { return true }
        return !self.isWorkstation && self.ownWrongAddress == nil
    }

    private func wrongAddresses() -> [Finding] {
        var warnings = self.peers.filter { !$0.isWorkstation }.compactMap { peer in
            peer.wrongAddress.map { (peer.endpoint, $0.warning(about: peer.name, at: peer.endpoint)) }
        }
        if !self.isWorkstation, let fault = self.ownWrongAddress {
            warnings.insert((self.own.endpoint, fault.warning(about: self.own.name, at: self.own.endpoint)), at: 0)
        }
        return warnings.map { Finding(.problem, "ports", "\($0)", $1.text, fix: $1.fix) }
    }

    // MARK: UDP

    private func datagrams() -> [Finding] {
        let findings = self.answering.compactMap { peer -> Finding? in
            let here = peer.report.arrivedHere
            let there = peer.report.arrivedThere
            // Without its word only what came here is known.
            guard let there else {
                return Finding(
                    .warning, "udp", self.place(peer), "did not report which datagrams reached it", fix: "ask again")
            }
            let own = self.own.endpoint.port
            let its = peer.endpoint.port
            // Where TCP does not answer either, UDP is not the cause, and the failed dial is reported.
            let passesThere = there.contains(.small) || peer.report.outwardDial?.outcome.isFailure == true
            let passesHere = here.contains(.small) || peer.report.dial?.outcome.isFailure == true
            switch (passesThere, passesHere) {
            case (true, true): return nil
            case (false, false):
                return Finding(
                    .problem, "udp", self.place(peer), "UDP is blocked both ways, while the stream (TCP) works",
                    fix:
                        "allow UDP port \(its) on \(peer.name) and UDP port \(own) on \(self.own.name), in the firewalls of "
                        + "both and between them")
            case (false, true):
                return Finding(
                    .problem, "udp", self.place(peer),
                    "UDP from here does not reach it, while UDP from it and the stream (TCP) work",
                    fix: "allow UDP port \(its) on \(peer.name) from \(self.own.endpoint.address)")
            case (true, false):
                return Finding(
                    .problem, "udp", self.place(peer),
                    "UDP from it does not reach this node, while its stream (TCP) works",
                    fix: "allow UDP port \(own) on \(self.own.name) from \(peer.endpoint.address)")
            }
        }
        guard findings.isEmpty, !self.passing.isEmpty else { return findings }
        return [Finding(.fine, "udp", self.own.name, "passes both ways to \(self.passing.count) members")]
    }

    /// Those with which small datagrams pass both ways. At an address that two nodes share, each receives its own.
    private var passing: [Peer] {
        self.answering.filter {
            $0.endpoint != self.own.endpoint && $0.report.arrivedHere.contains(.small)
                && $0.report.arrivedThere?.contains(.small) == true
        }
    }

    private func sizes() -> [Finding] {
        let bytes = DatagramSizes.full.encryptedBytes
        let passing = self.passing
        let findings = passing.compactMap { peer -> Finding? in
            let isLostThere = peer.report.arrivedThere?.contains(.full) != true
            let isLostHere = !peer.report.arrivedHere.contains(.full)
            guard isLostThere || isLostHere else { return nil }
            let way = isLostThere && isLostHere ? "either way" : isLostThere ? "from here to it" : "from it to here"
            return Finding(
                .problem, "mtu", self.place(peer),
                """
                datagrams of \(bytes) bytes do not arrive intact \(way), but small ones do: the path MTU is \
                below \(bytes + 48)
                """,
                fix: "raise the MTU of the tunnel or VPN between them to \(bytes + 48) or more")
        }
        guard findings.isEmpty, !passing.isEmpty else { return findings }
        return [
            Finding(
                .fine, "mtu", self.own.name, "\(bytes) bytes pass unfragmented both ways to \(passing.count) members")
        ]
    }

    // MARK: TCP

    private func dials() -> [Finding] {
        if self.isWorkstation, !self.answering.allSatisfy(self.isAddressable(from:)) {
            let text = "cannot be dialled, which a node with --no-replicas does not need"
            return [Finding(.fine, "ports", "\(self.own.endpoint)", text)]
        }
        var reached = 0
        var findings: [Finding] = []
        for peer in self.answering {
            guard let dial = peer.report.dial, self.isAddressable(from: peer) else { continue }
            switch dial.outcome {
            case .reached: reached += 1
            case .inconclusive: break
            case .stranger:
                findings.append(
                    Finding(
                        .problem, "ports", "\(dial.endpoint)", "\(peer.name) finds another node or program there",
                        fix: "check --advertise, and where \(dial.endpoint) leads from \(peer.name)"))
            case .refused:
                findings.append(
                    Finding(
                        .problem, "ports", "\(dial.endpoint)",
                        "\(peer.name) is refused there: nothing listens, or a firewall rejects it",
                        fix: "check --advertise, and where \(dial.endpoint) leads from \(peer.name)"))
            case .unreachable:
                findings.append(
                    Finding(
                        .problem, "ports", "\(dial.endpoint)",
                        "\(peer.name) cannot open a connection to this node there",
                        fix:
                            "allow TCP port \(dial.endpoint.port) here from \(peer.endpoint.address)"
                            + (dial.source == nil || dial.otherSource != nil
                                ? "; behind NAT, set --advertise to this node's external address" : "")))
            }
        }
        guard findings.isEmpty, reached > 0 else { return findings }
        return [
            Finding(.fine, "ports", "\(self.own.endpoint)", "\(reached) members can open a connection to this node")
        ]
    }

    /// Servers that answer only over a stream that they have opened, or through a relay.
    private func outwardDials() -> [Finding] {
        self.answering.filter(\.isAddressable).compactMap { peer -> Finding? in
            guard let dial = peer.report.outwardDial, dial.outcome.isFailure else { return nil }
            let fix =
                dial.otherSource.map { "check --advertise on \(peer.name), whose connections come from \($0.address)" }
                ?? "allow TCP port \(peer.endpoint.port) on \(peer.name) from this machine, or correct its --advertise"
            return Finding(.problem, "ports", self.place(peer), "this node cannot open a connection to it", fix: fix)
        }
    }

    // MARK: clocks and versions

    private func clocks() -> [Finding] {
        let ahead = self.answering.compactMap { peer in peer.report.clockAhead.map { (peer, $0) } }
        guard !ahead.isEmpty else { return [] }
        let sorted = ahead.map(\.1).sorted()
        let median = sorted[sorted.count / 2]
        // Where most others disagree with this node, they are not all wrong.
        let isOwn = ahead.count > 1 && median.magnitude >= Self.skewMax
        if isOwn {
            return [
                Finding(
                    self.severity(median), "clock", self.own.name,
                    "this clock is \(self.text(median)) \(median > .zero ? "behind" : "ahead of") those of most members",
                    fix: "synchronise it with chrony or systemd-timesyncd")
            ]
        }
        let findings = ahead.filter { $0.1.magnitude >= Self.skewMax }.map { peer, ahead in
            Finding(
                self.severity(ahead), "clock", self.place(peer),
                "its clock is \(self.text(ahead)) \(ahead > .zero ? "ahead of" : "behind") this one",
                fix: "synchronise both with chrony or systemd-timesyncd")
        }
        guard findings.isEmpty else { return findings }
        let worst = sorted.map(\.magnitude).max() ?? .zero
        return [
            Finding(.fine, "clock", self.own.name, "within \(self.text(worst)) of the clocks of \(ahead.count) members")
        ]
    }

    private func severity(_ skew: Duration) -> DoctorView.Severity {
        skew.magnitude >= Self.skewProblem ? .problem : .warning
    }

    private func text(_ skew: Duration) -> String { Human.milliseconds(skew.magnitude.inSeconds * 1000) }

    private func versions() -> [Finding] {
        let others = Dictionary(grouping: self.peers.filter { $0.version != self.own.version }, by: \.version)
        guard !others.isEmpty else {
            return [Finding(.fine, "versions", self.own.name, "all members run \(self.own.version)")]
        }
        return others.sorted { $0.key < $1.key }.map { version, peers in
            let names = peers.map(\.name).sorted()
            return Finding(
                .warning, "versions", names.prefix(5).joined(separator: ", ") + (names.count > 5 ? ", …" : ""),
                "\(peers.count == 1 ? "runs" : "run") \(version), and this node \(self.own.version)",
                fix: "finish the upgrade; a mesh should run two versions for a few hours at most")
        }
    }
}

extension Duration {
    var magnitude: Duration { self < .zero ? .zero - self : self }
}
