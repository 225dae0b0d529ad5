internal import MeshCore
internal import MeshTransport

/// The keyring on disk. `keyring` is what holds; `mesh.token` says the same as a token, for people and for joiners.
extension DataDirectory {
    /// The mesh that the keyring belongs to, if that has the same cluster id as `mesh`.
    func meshOfKeyring(like mesh: MeshID) throws -> MeshID? {
        guard let secret = try self.keyring() else { return nil }
        let network = try? secret.withSpan { bytes throws(WireError) -> ClusterID in
            var reader = WireReader(bytes)
            return try reader.clusterID()
        }
        return network.flatMap(mesh.relative)
    }

    /// Takes what a restored mesh may take from a token of its original: the keys that decrypt stored credentials.
    func keepEncryptionKeys(of token: MeshToken, in mesh: MeshID) throws {
        if mesh.restore != 0 { try self.retire(token.keys.encryption, besides: []) }
    }

    /// Behind the mesh's network id; before a checksum, against slips of the disk.
    func keys(of mesh: MeshID) throws -> MeshKeys? {
        // A directory may have only the token.
        guard let secret = try self.keyring() else { return nil }
        do throws(WireError) {
            return try secret.withSpan { bytes throws(WireError) in try Self.keys(of: mesh.network, in: bytes) }
        } catch {
            throw MeshError(
                .internalError, "\(self.path)/keyring is damaged or belongs to another mesh: \(error)",
                hint: "remove it, and start once with a new token from a member (--token-file)")
        }
    }

    private static func keys(of cluster: ClusterID, in bytes: RawSpan) throws(WireError) -> MeshKeys {
        var reader = WireReader(bytes)
        guard try reader.clusterID() == cluster else { throw WireError(.invalidValue, at: 0) }
        let table = try KeyTable(from: &reader)
        let end = reader.offset
        let checksum: UInt64 = try reader.read()
        try reader.end()
        let sum = unsafe bytes.extracting(..<end).withUnsafeBytes { unsafe sipHash24($0, key: (0, 0)) }
        guard checksum == sum, let keys = MeshKeys(table) else { throw WireError(.invalidValue, at: end) }
        return keys
    }

    /// The keyring first: of two files that disagree after a crash it is right, and the next start fixes the token.
    func save(_ keys: MeshKeys, of mesh: MeshID) throws {
        try self.retire((try? self.keys(of: mesh))?.encryption ?? [], besides: keys.encryption)
        var writer = WireWriter(capacity: 32 + KeyTable.bytesMax)
        writer.write(mesh.network)
        keys.table().write(to: &writer)
        writer.write(sipHash24(writer.bytes, key: (0, 0)))
        defer { wipe(&writer.bytes) }
        try self.save(keyring: writer.bytes)
        try self.save(meshToken: MeshToken(keys, of: mesh).text)
    }
}
