internal import MeshCore
internal import MeshMembership
internal import MeshTransport

// The file `format` lets an older program refuse a directory before it writes anything. The database has its own
// checks, but they come after the boot counter has been raised and RocksDB has rewritten its manifest.
extension DataDirectory {
    /// The formats that this program records. It opens those between `first` and `previous` too.
    enum Format: Int {
        /// The node has not been in a mesh yet.
        case first = 1
        /// The data may use `MeshVersion.previous`, so 0.7.0 still opens it.
        case previous = 7
        /// The data may use `MeshVersion.current`.
        case current = 8
    }

    private static let format = Format.current.rawValue

    /// Holds the format and the version of the program that first wrote it, as in `1 0.1.0`.
    private var formatFile: String { self.path + "/format" }

    /// Changes nothing. A directory without the file is older than format 1.
    func requireKnownFormat() throws {
        guard let found = try self.recordedFormat(), found.format > Self.format else { return }
        throw MeshError(
            .conflict,
            "the data in \(self.path) has format \(found.format), and meshnode \(Daemon.version) reads up to "
                + "\(Self.format); nothing was changed",
            hint: "install meshnode \(found.version) or later, or restore a backup of this version into an empty "
                + "directory")
    }

    /// Refuses to start a directory below `Format.previous` while its mesh runs a release before 0.7.0. Changes nothing.
    ///
    /// The members would refuse the node, and their release could not open the directory again.
    func requireNoOlderMember(seeds: [HostAndPort]) async throws {
        guard try self.recordedFormat()?.format ?? 0 < Format.previous.rawValue, try self.rememberedMembers() != nil,
            let text = try self.meshToken()
        else { return }
        let token = try MeshToken(checking: text, from: "\(self.path)/mesh.token")
        let mesh = try self.meshOfKeyring(like: token.mesh) ?? token.mesh
        let check = ReleaseCheck(cluster: mesh.network, keys: try self.keys(of: mesh) ?? token.keys)
        let members = MemberMemory.lastMembers(in: self).prefix(NodeState.unmetMax).map(\.endpoint)
        guard let older = await check.findOlderNode(among: members, seeds: seeds) else { return }
        throw MeshError(
            .conflict, "the node at \(older) \(StreamRefusal.olderReleaseCause); nothing was changed in \(self.path)",
            hint: StreamRefusal.olderReleaseFix)
    }

    /// Whether the node has been in a mesh that works. A join that failed leaves the first format.
    func hasMeshData() throws -> Bool { try self.recordedFormat()?.format ?? 0 > Format.first.rawValue }

    /// Never lowers it.
    func record(_ format: Format) throws {
        guard try self.recordedFormat()?.format ?? 0 < format.rawValue else { return }
        try FileIO.replace(self.formatFile, with: Array("\(format.rawValue) \(Daemon.version)\n".utf8))
    }

    private func recordedFormat() throws -> (format: Int, version: Substring)? {
        guard let bytes = try FileIO.read(self.formatFile, limit: 256) else { return nil }
        let words = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace)
        guard words.count >= 2, let format = Int(words[0]), words[1].utf8.allSatisfy({ 0x21...0x7E ~= $0 }) else {
            throw MeshError(
                .internalError, "\(self.formatFile) does not hold a format and a version",
                hint: "delete it if no newer meshnode has used this directory")
        }
        return (format, words[1])
    }
}
