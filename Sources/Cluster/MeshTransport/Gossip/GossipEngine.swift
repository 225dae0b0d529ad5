public import MeshCore
public import MeshMembership

/// A packet's whole way through this node but for the socket: open, decode, step, encode, encrypt.
///
/// Owns the membership and the buffers, so that a packet in steady state costs no allocation.
public struct GossipEngine: ~Copyable {
    public private(set) var membership: Membership
    /// What the last step wants done; valid until the next.
    public private(set) var effects = Membership.Effects()
    private var cipher: DatagramCipher

    public init(membership: Membership, cluster: ClusterID, keys: MeshKeys) {
        self.membership = membership
        self.cipher = DatagramCipher(cluster: cluster, keys: keys)
    }

    /// The number of a probe, which is not for the membership; nil for everything else.
    @discardableResult
    public mutating func receive(
        packet: RawSpan, from endpoint: Endpoint, at now: Instant
    ) throws(DatagramRefusal) -> UInt64? {
        self.effects.clear()
        let opened = try self.cipher.open(packet)
        if opened.isProbe { return self.cipher.probeNumber(of: opened) }
        Self.receive(opened, self.cipher, from: endpoint, at: now, &self.membership, &self.effects)
        return nil
    }

    /// The fields apart, so that the plaintext can be borrowed from one while others change.
    private static func receive(
        _ opened: DatagramCipher.Opened, _ cipher: borrowing DatagramCipher, from endpoint: Endpoint, at now: Instant,
        _ membership: inout Membership, _ effects: inout Membership.Effects
    ) {
        membership.receive(datagram: cipher.plaintext(of: opened), from: endpoint, at: now, into: &effects)
    }

    public mutating func receive(frame: [UInt8], from sender: NodeID, at now: Instant) {
        self.effects.clear()
        self.membership.receive(frame: frame.raw, from: sender, at: now, into: &self.effects)
    }

    public mutating func step(_ input: Membership.Input, at now: Instant) {
        self.effects.clear()
        self.membership.step(input, at: now, into: &self.effects)
    }

    /// Encrypts the bytes of a datagram effect and lends the packet to `send`.
    public mutating func encrypt(_ range: Range<Int>, send: (RawSpan) -> Void) {
        Self.encrypt(self.effects, range, &self.cipher, send)
    }

    private static func encrypt(
        _ effects: borrowing Membership.Effects, _ range: Range<Int>, _ cipher: inout DatagramCipher,
        _ send: (RawSpan) -> Void
    ) {
        let count = cipher.encrypt(effects.bytes.raw.extracting(range))
        send(cipher.encrypted(count))
    }

    public mutating func encryptProbe(_ number: UInt64, bytes: Int, send: (RawSpan) -> Void) {
        let count = self.cipher.encryptProbe(number, encryptedBytes: bytes)
        send(self.cipher.encrypted(count))
    }

    public mutating func replace(keys: MeshKeys) { self.cipher.replace(keys: keys) }
}
