internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRuntime
internal import MeshServices
internal import MeshTransport
internal import Synchronization

/// Encrypts the credentials that runs and teams store, with a key that is derived from the mesh's primary key.
///
/// A stored value outlives a rotation, so a node keeps the encryption keys of removed mesh keys in a file. A node that has
/// joined later gets them from the other members.
struct EncryptionService: MeshService {
    let name = Encryption.service
    let directory: DataDirectory
    let network: MeshNetwork
    let mesh: any MeshClient

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let value = Array(request.dropFirst())
        switch request.first.flatMap(Encryption.Request.init) {
        case .encrypt: return self.network.encryptionKeys.first?.encrypt(value) ?? []
        case .open:
            if self.key(of: value) == nil { await self.fetchKeys() }
            return self.open(value) ?? []
        case .openCurrent:
            let id = EncryptionKey.id(of: value)
            return self.network.encryptionKeys.first { $0.id == id }?.open(value) ?? []
        case .keys: return self.keys.flatMap(\.encoded)
        case nil: return []
        }
    }

    func receive(notice: [UInt8]) {}

    /// Returns once the other members have told their keys, so that none is lost when those members are replaced.
    func catchUp() async throws {
        while await !self.fetchKeys(preferring: self.network.connectedMembers()) {
            try await Task.sleep(for: .seconds(1))
        }
    }

    func open(_ encrypted: [UInt8]) -> [UInt8]? { self.key(of: encrypted)?.open(encrypted) }

    private var keys: [EncryptionKey] { self.network.encryptionKeys + ((try? self.directory.retiredKeys()) ?? []) }

    private func key(of encrypted: [UInt8]) -> EncryptionKey? {
        let id = EncryptionKey.id(of: encrypted)
        return self.network.encryptionKeys.first { $0.id == id } ?? self.keys.first { $0.id == id }
    }

    /// Asks up to eight members, the preferred ones first. Returns whether one has answered.
    @discardableResult
    func fetchKeys(preferring preferred: [NodeID] = []) async -> Bool {
        let others = self.mesh.members.filter { $0 != self.mesh.localNode && !preferred.contains($0) }
        let asked = (preferred + others.shuffled()).prefix(8)
        let told = await withTaskGroup(of: [UInt8]?.self) { group in
            for member in asked {
                group.addTask {
                    try? await self.mesh.request(
                        [Encryption.Request.keys.rawValue], of: self.name, on: member, timeout: .seconds(3))
                }
            }
            return await group.reduce(into: [EncryptionKey]()) { $0 += EncryptionKey.list(in: $1 ?? []) }
        }
        do { try self.directory.retire(told, besides: self.network.encryptionKeys) } catch { return false }
        return !told.isEmpty
    }
}

extension DataDirectory {
    private static let retiredMax = 4_096
    private static let retiring = Mutex(())

    private var retiredFile: String { self.path + "/sealing.keys" }

    func retiredKeys() throws -> [EncryptionKey] {
        EncryptionKey.list(
            in: try FileIO.read(self.retiredFile, limit: Self.retiredMax * EncryptionKey.encodedBytes) ?? [])
    }

    /// Keeps those of `keys` that are not among the `current` ones.
    func retire(_ keys: [EncryptionKey], besides current: [EncryptionKey]) throws {
        try Self.retiring.withLock { _ in
            let kept = try self.retiredKeys()
            var known = Set((kept + current).map(\.id))
            let added = keys.filter { known.insert($0.id).inserted }
            guard !added.isEmpty else { return }
            try FileIO.replace(self.retiredFile, with: (kept + added).suffix(Self.retiredMax).flatMap(\.encoded))
        }
    }
}
