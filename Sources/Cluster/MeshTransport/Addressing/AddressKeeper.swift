internal import MeshCore
internal import MeshMembership

/// Keeps the advertised address one that the members reach, and finds out why if they do not.
///
/// A route only suggests an address. Whether it works is found out by asking a few members to dial it.
struct AddressKeeper {
    /// A member whose view of this node's address counts.
    private struct Witness: Sendable {
        var id: NodeID
        /// The local address of the way to it.
        var route: Endpoint?
        /// Nil if the link is broken, so that the member cannot be asked.
        var path: StreamPath?
    }

    /// What makes a new check necessary when it changes.
    private struct Situation: Equatable {
        var address: Endpoint
        var witnessesByRoute: [Endpoint?: Int]
    }

    private static let pollInterval = Duration.seconds(2)
    private static let recheckMax = Duration.seconds(60)
    /// A node with a fault looks more often, so that the warning ends soon after the fix.
    private static let faultRecheckMax = Duration.seconds(10)
    private static let witnessesPerRoute = 3
    private static let candidatesMax = 4

    private let network: MeshNetwork
    private let local: LocalAddresses
    private var checked: Situation?
    private var recheckAt = Instant.now()
    /// The result of the last check, which may not be confirmed yet.
    private var lastFault: AddressFault?

    init(network: MeshNetwork, bound: Endpoint) {
        self.network = network
        self.local = LocalAddresses(bound: bound)
    }

    /// Returns when its task is cancelled.
    mutating func run() async {
        while (try? await Task.sleep(for: Self.pollInterval)) != nil {
            let witnesses = await self.witnesses()
            if self.network.choosesAddress { await self.replaceLostAddress(witnesses) }
            let situation = Situation(
                address: self.network.address,
                witnessesByRoute: Dictionary(grouping: witnesses, by: \.route).mapValues(\.count))
            if situation != self.checked || .now() >= self.recheckAt { await self.check(situation, witnesses) }
        }
    }

    /// A few members for each route. Members that share the loopback interface with this node need no check.
    private func witnesses() async -> [Witness] {
        let directory = self.network.directory
        let isOnLoopback = self.local.bound.isLoopback && self.local.bound == self.network.address
        let paths = await self.network.askStreams { $0.paths } ?? []
        let connected = paths.filter { directory.reachable($0.peer) != nil && !(isOnLoopback && $0.remote.isLoopback) }
        // One lookup serves all streams that have the same local address.
        let asked = Dictionary(grouping: connected) { $0.local.with(port: 0) }.values.flatMap { paths -> [Witness] in
            let route = self.route(of: paths[0])
            return paths.prefix(Self.witnessesPerRoute).map { Witness(id: $0.peer, route: route, path: $0) }
        }
        let cutOff = directory.brokenLinks.filter { link in !paths.contains { $0.peer == link.peer } }
        return asked
            + cutOff.prefix(Self.witnessesPerRoute).map {
                Witness(id: $0.peer, route: directory.endpoint(of: $0.peer).flatMap(self.local.route), path: nil)
            }
    }

    private func route(of path: StreamPath) -> Endpoint? {
        let route = self.local.route(to: path.remote)
        guard path.isAccepted, route != path.local.with(port: self.local.bound.port) else { return route }
        return self.local.held(path.local) ?? route
    }

    /// An address that the machine has lost is replaced without a check, since the streams have been lost with it.
    private func replaceLostAddress(_ witnesses: [Witness]) async {
        let present = self.network.address
        guard self.local.held(present) == nil else { return }
        var routes = witnesses.compactMap(\.route)
        if routes.isEmpty {
            let others = await self.network.members().filter { $0.description.id != self.network.localID }
            let remote = others.map(\.description.endpoint).filter(\.isUseful)
            routes = remote.isEmpty ? [self.local.fallback] : remote.compactMap(self.local.route)
        }
        guard let next = AddressTrial.candidates(among: routes).first else { return }
        self.network.move(to: next, because: "the machine no longer has the previous address")
        self.network.onStreams { $0.closeStranded() }
    }

    private mutating func check(_ situation: Situation, _ witnesses: [Witness]) async {
        let dials = await self.dials(to: situation.address, by: witnesses)
        if self.network.choosesAddress,
            let better = await self.improvement(on: situation.address, dials: dials, witnesses)
        {
            self.network.move(to: better, because: "more members can dial it")
            return
        }
        self.checked = situation
        let fault = AddressFault(Array(dials.values))
        let isSettled = fault == self.lastFault && (!dials.isEmpty || witnesses.isEmpty)
        let pause = fault == nil ? Self.recheckMax : Self.faultRecheckMax
        self.recheckAt = Instant.now() + (isSettled ? pause : Duration.zero)
        self.lastFault = fault
        // A busy machine can miss one round of dials. Another source address is evidence by itself.
        if isSettled || (fault != .closed && fault != .taken) { self.network.note(fault, at: situation.address) }
    }

    private func improvement(
        on present: Endpoint, dials: [NodeID: PathReport.Dial], _ witnesses: [Witness]
    ) async -> Endpoint? {
        let answered = witnesses.filter { $0.path == nil || dials[$0.id] != nil }
        let trial = Self.trial(of: present, dials: dials, answered)
        guard !dials.isEmpty, trial.reachedBy.count < answered.count else { return nil }
        let others = AddressTrial.candidates(among: answered.compactMap(\.route)).filter { $0 != present }
        var trials: [AddressTrial] = []
        for address in others.prefix(Self.candidatesMax) {
            let dials = await self.dials(to: address, by: answered.filter { $0.path?.dialsAnyAddress == true })
            trials.append(Self.trial(of: address, dials: dials, answered))
        }
        return trial.improvement(among: trials)?.address
    }

    /// A member that cannot be asked is presumed to reach the local address of the route to it.
    private static func trial(
        of address: Endpoint, dials: [NodeID: PathReport.Dial], _ witnesses: [Witness]
    ) -> AddressTrial {
        let reaching = witnesses.filter { witness in
            if let dial = dials[witness.id] { return dial.outcome == .reached }
            return witness.path?.dialsAnyAddress != true && witness.route == address
        }
        return AddressTrial(address, reachedBy: Set(reaching.map(\.id)))
    }

    /// The answers of the witnesses that have dialled the address.
    private func dials(to address: Endpoint, by witnesses: [Witness]) async -> [NodeID: PathReport.Dial] {
        let network = self.network
        return await withTaskGroup(of: (NodeID, PathReport.Dial?).self) { group in
            for path in witnesses.compactMap(\.path) {
                group.addTask {
                    let dial = await network.askToDial(address, over: path)
                    return (path.peer, dial)
                }
            }
            var dials: [NodeID: PathReport.Dial] = [:]
            for await (id, dial) in group where dial?.endpoint == address { dials[id] = dial }
            return dials
        }
    }
}
