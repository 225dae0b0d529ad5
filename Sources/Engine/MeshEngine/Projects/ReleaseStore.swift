package import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshStore
package import MeshWorkers
internal import Synchronization

/// What a version has defined. A stored format.
package struct ReleaseManifest: Codable, Sendable {
    package var keys: [String]
    /// By name. The runs of the version call these, whatever has been deployed since.
    package var agents: [String: StoredAgent]

    package init(keys: [String], agents: [String: StoredAgent]) {
        self.keys = keys
        self.agents = agents
    }

    private enum CodingKeys: String, CodingKey { case keys, agents }
}

/// The replicated contents of deployed versions. They are artifacts, so backups have them.
package final class ReleaseStore: Sendable {
    package enum Part: String, CaseIterable, Sendable { case plan, code, manifest }

    /// It is no valid name for a namespace, so no caller of the store can reach it.
    private static let namespace = "_releases"

    private let store: Store
    private let manifests = Mutex<[ReleaseID: ReleaseManifest]>([:])

    package init(mesh: any MeshClient) { self.store = Store(mesh: mesh) }

    package func put(_ bytes: [UInt8], as part: Part, of release: ReleaseID) async throws {
        var rest = Optional(bytes)
        _ = try await self.store.put(Self.key(part, release), in: .artifacts, of: Self.namespace) { rest.take() }
    }

    package func has(_ part: Part, of release: ReleaseID) async throws -> Bool {
        try await self.entry(part, of: release) != nil
    }

    package func read(_ part: Part, of release: ReleaseID) async throws -> [UInt8] {
        guard let entry = try await self.entry(part, of: release) else {
            throw MeshError(
                .notFound, "version \(release.version) of \(release.project) is not stored", hint: "deploy it again")
        }
        var bytes: [UInt8] = []
        for index in 0... {
            guard let piece = try await self.store.piece(index, of: entry) else { break }
            bytes += piece
        }
        return bytes
    }

    package func delete(_ release: ReleaseID) async throws {
        for part in Part.allCases {
            try await self.store.delete(Self.key(part, release), in: .artifacts, of: Self.namespace)
        }
    }

    /// Nil if the version has been collected. It stays in memory until then.
    @discardableResult
    package func manifest(of release: ReleaseID) async throws -> ReleaseManifest? {
        if let known = self.manifests.withLock({ $0[release.whole] }) { return known }
        guard try await self.has(.manifest, of: release) else { return nil }
        let manifest = try JSON.decode(ReleaseManifest.self, from: await self.read(.manifest, of: release))
        self.manifests.withLock { $0[release.whole] = manifest }
        return manifest
    }

    /// Nil unless the version's manifest has been read.
    func agent(_ name: String, of release: ReleaseID) -> StoredAgent? {
        self.manifests.withLock { $0[release.whole]?.agents[name] }
    }

    package func forget(allBut kept: Set<ReleaseID>) {
        self.manifests.withLock { manifests in manifests = manifests.filter { kept.contains($0.key) } }
    }

    private func entry(_ part: Part, of release: ReleaseID) async throws -> StoreEntry? {
        do {
            return try await self.store.get(Self.key(part, release), in: .artifacts, of: Self.namespace)
        } catch let error as MeshError where error.code == .notFound {
            return nil
        }
    }

    private static func key(_ part: Part, _ release: ReleaseID) -> String { "\(release.whole)/\(part.rawValue)" }
}
