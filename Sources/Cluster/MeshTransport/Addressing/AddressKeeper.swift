internal import MeshCore
internal import MeshMembership

/// Keeps the advertised address one that the members reach, and finds out why if they do not.
///
/// A route only suggests an address. Whether it works is found out by asking a few members, the witnesses, to dial it.
struct AddressKeeper {
    /// A witness with an open stream.
    private struct Witness: Sendable {
        var path: StreamPath
        /// The local address of the way to it.
        var route: Endpoint?
    }

    /// What makes a new round necessary when it changes.
    private struct Situation: Equatable {
        var address: Endpoint
        var witnessesByRoute: [Endpoint?: Int]
    }

    private static let pollInterval = Duration.seconds(2)
    private static let witnessesPerRoute = 3
    private static let candidatesMax = 4

    private let network: MeshNetwork
    private let local: LocalAddresses
    private let isWorkstation: Bool
    /// The members of the last boot that this one has not heard of yet.
    private var unmet: [MemberDescription]
    private var rounds: AddressRounds
    private var checked: Situation?
    private var recheckAt = Instant.now()

    init(network: MeshNetwork, bound: Endpoint) {
        let isWorkstation = network.configuration.isWorkstation(network.configuration.tags)
        self.network = network
        self.local = LocalAddresses(bound: bound)
        self.isWorkstation = isWorkstation
        self.unmet = network.configuration.lastMembers
        self.rounds = AddressRounds(isWorkstation: isWorkstation)
    }

    /// Returns when its task is cancelled.
    mutating func run() async {
        while (try? await Task.sleep(for: Self.pollInterval)) != nil {
            let members = await self.members()
            let paths = await self.network.askStreams { $0.paths } ?? []
            let connected = Set(paths.map(\.peer))
            let witnesses = self.witnesses(among: Set(members.map(\.id)), paths)
            let absent = members.filter { !connected.contains($0.id) }
            if self.network.choosesAddress {
                if !members.isEmpty {
                    self.replaceLostAddress(witnesses, members)
                } else if paths.isEmpty, let route = self.local.defaultRoute {
                    self.network.move(to: route, because: "the default route uses it, and there is no other member")
                }
            }
            let situation = Situation(
                address: self.network.address,
                witnessesByRoute: Dictionary(grouping: witnesses, by: \.route).mapValues(\.count))
            guard situation != self.checked || .now() >= self.recheckAt else { continue }
            self.checked = situation
            let verdict = await self.verdict(on: situation.address, witnesses, absent)
            if self.rounds.confirms(verdict) {
                if let better = verdict.better { self.network.move(to: better, because: "more members can dial it") }
                self.network.note(verdict.fault, at: verdict.address)
            }
            self.recheckAt = .now() + self.rounds.pause
        }
    }

    /// The members whose view of the address counts. It includes those that are down, since they may be restarting.
    private mutating func members() async -> [MemberDescription] {
        let network = self.network
        let known = await network.members().map(\.description)
        self.unmet.removeAll { network.name(of: $0.id) != nil }
        let others = (known + self.unmet).filter { $0.id != network.localID }
        return AddressTrial.witnesses(among: others) { network.configuration.isWorkstation($0.tags) }
    }

    /// A few for each route. Members that share the loopback interface with this node need no check.
    private func witnesses(among members: Set<NodeID>, _ paths: [StreamPath]) -> [Witness] {
        let isOnLoopback = self.local.bound.isLoopback && self.local.bound == self.network.address
        let usable = paths.filter { members.contains($0.peer) && !(isOnLoopback && $0.remote.isLoopback) }
        // One lookup serves all streams that have the same local address.
        return Dictionary(grouping: usable) { $0.local.with(port: 0) }.values.flatMap { paths -> [Witness] in
            let route = self.route(of: paths[0])
            return paths.prefix(Self.witnessesPerRoute).map { Witness(path: $0, route: route) }
        }
    }

    private func route(of path: StreamPath) -> Endpoint? {
        let route = self.local.route(to: path.remote)
        guard path.isAccepted, route != path.local.with(port: self.local.bound.port) else { return route }
        return self.local.held(path.local) ?? route
    }

    /// An address that the machine has lost is replaced only by one that an open stream to a witness uses.
    ///
    /// A route is no evidence: while a VPN is down, the route to its members is the default route, which misses them.
    private func replaceLostAddress(_ witnesses: [Witness], _ members: [MemberDescription]) {
        let network = self.network
        if self.local.held(network.address) != nil {
            // The address may have come back, while the handshakes still name the one of `callMembers`.
            network.onStreams { $0.advertise(network.address) }
            return
        }
        let used = witnesses.compactMap { self.local.held($0.path.local) }
        if let next = AddressTrial.candidates(among: used).first {
            network.move(to: next, because: "the machine no longer has the previous address")
            network.onStreams { $0.closeStranded() }
        } else if !LocalAddresses.isAssigned(network.address) {
            self.callMembers(members)
        }
    }

    /// Dials a few members from whatever address the machine has, so that one of them may become a witness.
    ///
    /// The handshake names that address, which tells a member that its old stream to this node is lost.
    private func callMembers(_ members: [MemberDescription]) {
        let held = self.local.initial
        let called = Array(members.shuffled().prefix(Self.witnessesPerRoute))
        self.network.onStreams { streams in
            streams.advertise(held)
            streams.closeStranded()
            for member in called { streams.flush(member.id, at: member.endpoint) }
        }
    }

    private func verdict(
        on address: Endpoint, _ witnesses: [Witness], _ absent: [MemberDescription]
    ) async -> AddressRounds.Verdict {
        let dials = await self.dials(to: address, by: witnesses)
        let failed = dials.values.filter(\.outcome.isFailure)
        // The fault of a workstation is no warning. It tells any member that cannot dial it that this is expected.
        var verdict = AddressRounds.Verdict(
            address: address,
            fault: AddressFault(self.isWorkstation ? failed : Array(dials.values), boundPort: self.local.bound.port))
        guard self.network.choosesAddress, !failed.isEmpty else { return verdict }
        let candidates = AddressTrial.candidates(among: witnesses.compactMap(\.route)).filter { $0 != address }
        var trials: [AddressTrial] = []
        for candidate in candidates.prefix(Self.candidatesMax) {
            let dials = await self.dials(to: candidate, by: witnesses)
            trials.append(AddressTrial(candidate, outcomes: dials.mapValues(\.outcome)))
        }
        // A member that answers only through a relay cannot dial the present address, so it has nothing to lose.
        let relayed = Set(self.network.brokenLinks.filter { $0.relay != nil }.map(\.peer))
        let asked = witnesses.map { (id: $0.path.peer, route: $0.route) }
        let unasked = absent.filter { !relayed.contains($0.id) }
            .map { (id: $0.id, route: self.local.route(to: $0.endpoint)) }
        verdict.better = AddressTrial(address, outcomes: dials.mapValues(\.outcome))
            .improvement(among: trials, for: asked + unasked)
        return verdict
    }

    /// The answers of the witnesses that have dialled the address.
    private func dials(to address: Endpoint, by witnesses: [Witness]) async -> [NodeID: PathReport.Dial] {
        let network = self.network
        return await withTaskGroup(of: (NodeID, PathReport.Dial?).self) { group in
            for path in witnesses.map(\.path) {
                group.addTask {
                    let dial = await network.askToDial(address, over: path)
                    return (path.peer, dial)
                }
            }
            var dials: [NodeID: PathReport.Dial] = [:]
            for await (id, dial) in group { dials[id] = dial }
            return dials
        }
    }
}
