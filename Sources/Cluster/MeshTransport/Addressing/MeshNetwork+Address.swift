internal import Logging
public import MeshCore
internal import MeshMembership
internal import Synchronization

extension MeshNetwork {
    /// The address that this node advertises now.
    public var address: Endpoint { self.state.withLock { $0.address } }

    /// Why the members that were last asked could not dial `address`.
    public var addressFault: AddressFault? { self.state.withLock { $0.addressFault } }

    /// The port that the node listens on.
    public var boundPort: UInt16? { self.running?.addresses.bound.port }

    /// Whether the node listens on all addresses and was given none to advertise.
    var choosesAddress: Bool {
        self.configuration.advertise == nil && self.running?.addresses.bound.isUnspecified == true
    }

    /// Takes the local address of the route to a seed, before the members learn of this node.
    /// A node that has joined already, or that still has the address of its last boot, keeps its address.
    func takeRoute(toSeed seed: Endpoint) async {
        let keepsAddress = self.address == self.configuration.lastAddress && LocalAddresses.isAssigned(self.address)
        guard self.choosesAddress, !keepsAddress, await !self.isJoined(),
            let bound = self.running?.addresses.bound, let route = LocalAddresses(bound: bound).route(to: seed)
        else { return }
        self.move(to: route, because: "the route to the seed uses it")
    }

    /// Warns once. It is no error, since tunnels can make a loopback address work on other machines.
    func warnIfLoopback(towardsSeed seed: Endpoint) {
        guard !self.choosesAddress, self.address.isLoopback, !seed.isLoopback, !LocalAddresses.isAssigned(seed),
            !self.hasWarnedOfLoopback.exchange(true, ordering: .relaxed)
        else { return }
        self.logger.warning(
            "this node advertises a loopback address, but a seed is on another machine",
            metadata: [
                "address": "\(self.address)", "seed": "\(seed)",
                "hint": "unless a tunnel leads there, give --advertise and --bind an address that the seed reaches",
            ])
    }

    func move(to address: Endpoint, because reason: String) {
        let previous = self.address
        guard address != previous else { return }
        self.state.withLock { state in
            state.address = address
            state.addressFault = nil
        }
        self.onStreams { $0.advertise(self.address) }
        self.onGossip { $0.step(.move(self.address)) }
        self.logger.notice(
            "advertising another address",
            metadata: ["address": "\(address)", "previous": "\(previous)", "because": "\(reason)"])
    }

    func note(_ fault: AddressFault?, at address: Endpoint) {
        self.state.withLock { if $0.address == address { $0.addressFault = fault } }
    }
}

extension MeshNetwork.Configuration {
    /// What the last boot advertised, if it had members, which will look for this node there.
    var lastAddress: Endpoint? {
        self.lastMembers.count > 1 ? self.lastMembers.first { $0.id == self.identity.id }?.endpoint : nil
    }
}
