internal import MeshCore
internal import MeshTransport

/// Who this node is and which mesh it belongs to: what a start must know before it opens anything.
struct MeshOfNode: Sendable {
    let plan: JoiningPlan
    let identity: NodeIdentity
    let boot: Boot
    let id: MeshID
    let keys: MeshKeys
    /// How many equals make the mesh, if the token that was given says so.
    let founders: Int?
    /// The token that was given. It has admitted this node only if its mesh is `id`.
    let given: MeshToken?

    var cluster: ClusterID { self.id.cluster }

    /// Decides, and writes what the node must still know after a crash.
    init(settling configuration: NodeConfiguration, in directory: DataDirectory) throws {
        let wasMember = try directory.rememberedMembers() != nil
        let given = try configuration.token.map {
            try MeshToken(checking: $0, from: configuration.tokenFile ?? "the token given")
        }
        // The token of a join that never succeeded binds nobody: it may have been the wrong one.
        let kept =
            try wasMember || given == nil
            ? directory.meshToken().map { try MeshToken(checking: $0, from: "\(directory.path)/mesh.token") } : nil
        self.plan = try JoiningPlan(
            directoryHasMesh: kept != nil, wasMember: wasMember, tokenGiven: given != nil,
            seedsGiven: !configuration.join.isEmpty,
            sameMesh: kept?.mesh.cluster == given?.mesh.cluster)
        guard self.plan != .create || !configuration.declinesReplicas else {
            throw MeshError(
                .invalidArgument, "a node with --no-replicas cannot create a mesh",
                hint: "name a member with --join and give its token, or leave the flag out")
        }
        let named = (kept ?? given)?.mesh ?? MeshID(cluster: .random())
        // No token moves a node's data between a mesh and one that was restored from its backup.
        let id = try (wasMember || directory.hasMeshData() ? directory.meshOfKeyring(like: named) : nil) ?? named
        guard kept != nil || id == named else {
            throw MeshError(
                .conflict, "the data directory and the token belong to different meshes, since one was restored",
                hint: "use the token of the directory's mesh, or an empty directory with --data")
        }
        self.id = id
        self.given = given
        self.founders = given?.mesh == id ? given?.network.founders : nil
        self.identity = try directory.identity(mayCreate: kept == nil)
        var keys = try kept == nil ? nil : directory.keys(of: id)
        // A node that was away while its keys were rotated out is given a new token; an old one brings nothing back.
        for token in [kept, given].compactMap(\.self) {
            if token.mesh != id {
                try directory.keepEncryptionKeys(of: token, in: id)
            } else if keys == nil {
                keys = token.keys
            } else {
                try keys?.merge(token.keys.table())
            }
        }
        self.keys = keys ?? .generate()
        // Last the token: a directory that has it has all the rest.
        self.boot = Boot(epoch: try directory.raiseBootEpoch(mayBegin: kept == nil), nonce: randomUInt64())
        if self.plan == .create {
            try directory.beFounder()
            try directory.remember(members: MembersFile.encode([]))
        }
        if try kept != MeshToken(self.keys, of: id) || directory.keyring() == nil {
            try directory.save(self.keys, of: id)
        }
    }
}

extension DataDirectory {
    /// A directory that belongs to a mesh has a key; to make another in its place would be to come back as a stranger.
    fileprivate func identity(mayCreate: Bool) throws -> NodeIdentity {
        if let secret = try self.nodeKey() {
            guard let identity = NodeIdentity(checking: secret) else {
                throw MeshError(
                    .internalError, "\(self.path)/node.key is damaged: it has \(secret.count) bytes, not 32",
                    hint: "restore it from a backup, or start over with an empty data directory")
            }
            return identity
        }
        guard mayCreate else {
            throw MeshError(
                .internalError, "\(self.path)/node.key is missing",
                hint: "restore it from a backup, or start over with an empty data directory")
        }
        let identity = NodeIdentity.generate()
        try self.save(nodeKey: identity.secret)
        return identity
    }
}
