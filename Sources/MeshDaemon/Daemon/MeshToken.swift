internal import MeshCore
internal import MeshTransport

/// Tells a mesh from all others, also from those that were restored from its backups.
struct MeshID: Equatable, Sendable {
    /// It seeds the hash of actor paths, so a restore keeps it.
    var cluster: ClusterID
    /// Each restore draws a new one. It is zero in a mesh that was never restored.
    var restore: UInt64 = 0

    /// Authenticates every handshake and datagram. Two meshes that differ in it cannot talk, even with the same keys.
    var network: ClusterID { ClusterID(high: self.cluster.high, low: self.cluster.low ^ self.restore) }

    /// The mesh with the same cluster id that has this network id, if there can be one.
    func relative(on network: ClusterID) -> MeshID? {
        network.high == self.cluster.high ? MeshID(cluster: self.cluster, restore: network.low ^ self.cluster.low) : nil
    }
}

/// A join token as people get it. That of a restored mesh ends with a dot and the restore's id.
struct MeshToken: Equatable, Sendable {
    private static let restoreDigits = 16

    let mesh: MeshID
    /// It has the mesh's network id in the place of the cluster id.
    let network: JoinToken

    init(_ keys: MeshKeys, of mesh: MeshID) { (self.mesh, self.network) = (mesh, keys.token(cluster: mesh.network)) }

    /// An error names where the token came from, never the token.
    init(checking text: String, from source: String) throws {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        let restore = parts.count == 3 && parts[2].count == Self.restoreDigits ? UInt64(parts[2], radix: 16) : nil
        var token: JoinToken
        do { token = try JoinToken(text.dropLast(restore == nil ? 0 : Self.restoreDigits + 1)) } catch {
            throw MeshError(
                .invalidArgument, "\(source): \(error)", hint: "print it again on a member with 'meshnode token'")
        }
        self.mesh = MeshID(cluster: token.cluster, restore: restore ?? 0)
        token.cluster = self.mesh.network
        self.network = token
    }

    var keys: MeshKeys { MeshKeys(self.network) }

    var text: String {
        var token = self.network
        token.cluster = self.mesh.cluster
        guard self.mesh.restore != 0 else { return token.text }
        let digits = String(self.mesh.restore, radix: 16)
        return token.text + "." + String(repeating: "0", count: Self.restoreDigits - digits.count) + digits
    }
}
