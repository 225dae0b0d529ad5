internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshRuntime
internal import MeshTransport
internal import Synchronization

/// Encrypts the credentials that runs store, with a key that is derived from the mesh's primary key.
///
/// A stored value outlives a rotation, so a node keeps the sealing keys of removed mesh keys in a file. A node that has
/// joined later gets them from the other members.
struct SealingService: MeshService {
    let name = Sealing.service
    let folder: DataFolder
    let network: MeshNetwork
    let mesh: any MeshClient

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let value = Array(request.dropFirst())
        switch request.first.flatMap(Sealing.Request.init) {
        case .seal: return self.network.sealingKeys.first?.seal(value) ?? []
        case .open:
            if self.key(of: value) == nil { await self.fetchKeys() }
            return self.key(of: value)?.open(value) ?? []
        case .keys: return self.keys.flatMap(\.encoded)
        case nil: return []
        }
    }

    func receive(notice: [UInt8]) {}

    /// Returns once the other members have told their keys, so that none is lost when those members are replaced.
    func catchUp() async throws {
        while await !self.fetchKeys() { try await Task.sleep(for: .seconds(1)) }
    }

    private var keys: [SealingKey] { self.network.sealingKeys + ((try? self.folder.retiredKeys()) ?? []) }

    private func key(of sealed: [UInt8]) -> SealingKey? { self.keys.first { $0.id == SealingKey.id(of: sealed) } }

    /// Asks up to eight members. Returns whether one has answered.
    @discardableResult
    private func fetchKeys() async -> Bool {
        // Members of the release before have no such service.
        guard (self.mesh as? any PartitionedMesh)?.usesPartitionKeys == true else { return false }
        let told = await withTaskGroup(of: [UInt8]?.self) { group in
            for member in self.mesh.members.filter({ $0 != self.mesh.localNode }).shuffled().prefix(8) {
                group.addTask {
                    try? await self.mesh.request(
                        [Sealing.Request.keys.rawValue], of: self.name, on: member, timeout: .seconds(3))
                }
            }
            return await group.reduce(into: [SealingKey]()) { $0 += SealingKey.list(in: $1 ?? []) }
        }
        do { try self.folder.retire(told, besides: self.network.sealingKeys) } catch { return false }
        return !told.isEmpty
    }
}

extension Daemon {
    var sealing: SealingService { SealingService(folder: self.folder, network: self.network, mesh: self.runtime) }
}

extension DataFolder {
    private static let retiredMax = 4_096
    private static let retiring = Mutex(())

    private var retiredFile: String { self.path + "/sealing.keys" }

    func retiredKeys() throws -> [SealingKey] {
        SealingKey.list(in: try FileIO.read(self.retiredFile, limit: Self.retiredMax * SealingKey.encodedBytes) ?? [])
    }

    /// Keeps those of `keys` that are not among the `current` ones.
    func retire(_ keys: [SealingKey], besides current: [SealingKey]) throws {
        try Self.retiring.withLock { _ in
            let kept = try self.retiredKeys()
            var known = Set((kept + current).map(\.id))
            let added = keys.filter { known.insert($0.id).inserted }
            guard !added.isEmpty else { return }
            try FileIO.replace(self.retiredFile, with: (kept + added).suffix(Self.retiredMax).flatMap(\.encoded))
        }
    }
}
