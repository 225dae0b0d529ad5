internal import MeshCore
internal import MeshTransport

/// Who this node is and which mesh it belongs to: what a start must know before it opens anything.
struct MeshOfNode: Sendable {
    let plan: JoiningPlan
    let identity: NodeIdentity
    let boot: Boot
    let cluster: ClusterID
    let keys: MeshKeys
    /// How many equals make the mesh, if the token that was given says so.
    let founders: Int?

    /// Decides, and writes what the node must still know after a crash.
    init(settling configuration: NodeConfiguration, in directory: DataDirectory) throws {
        let wasMember = try directory.rememberedMembers() != nil
        let given = try configuration.token.map {
            try JoinToken(checking: $0, from: configuration.tokenFile ?? "the token given")
        }
        // The token of a join that never succeeded binds nobody: it may have been the wrong one.
        let kept =
            try wasMember || given == nil
            ? directory.meshToken().map { try JoinToken(checking: $0, from: "\(directory.path)/mesh.token") } : nil
        self.plan = try JoiningPlan(
            directoryHasMesh: kept != nil, wasMember: wasMember, tokenGiven: given != nil,
            seedsGiven: !configuration.join.isEmpty,
            sameMesh: kept?.cluster == given?.cluster)
        guard self.plan != .create || !configuration.declinesReplicas else {
            throw MeshError(
                .invalidArgument, "a node with --no-replicas cannot create a mesh",
                hint: "name a member with --join and give its token, or leave the flag out")
        }
        self.founders = given?.founders
        self.identity = try directory.identity(mayCreate: kept == nil)
        self.cluster = kept?.cluster ?? given?.cluster ?? .random()
        var keys = try kept == nil ? nil : directory.keys(of: self.cluster)
        // A node that was away while its keys were rotated out is given a new token; an old one brings nothing back.
        for token in [kept, given].compactMap(\.self) {
            if keys == nil { keys = MeshKeys(token) } else { try keys?.merge(MeshKeys(token).table()) }
        }
        self.keys = keys ?? .generate()
        // Last the token: a directory that has it has all the rest.
        self.boot = Boot(epoch: try directory.raiseBootEpoch(mayBegin: kept == nil), nonce: randomUInt64())
        if self.plan == .create {
            try directory.beFounder()
            try directory.remember(members: MembersFile.encode([]))
        }
        if try kept != self.keys.token(cluster: self.cluster) || directory.keyring() == nil {
            try directory.save(self.keys, of: self.cluster)
        }
    }
}

extension JoinToken {
    /// Names where the token came from, never the token.
    init(checking text: String, from source: String) throws {
        do { try self.init(text) } catch {
            throw MeshError(
                .invalidArgument, "\(source): \(error)", hint: "print it again on a member with 'meshnode token'")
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
