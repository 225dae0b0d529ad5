internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshStore
internal import MeshWorkers
internal import MeshWorkspaces

/// The encrypted variables of the deployed versions in a backup. It reads the keys of partitions, in any order.
struct StoredPlans {
    private struct Plan: Decodable {
        var sealed: String?
    }

    /// A plan begins with one of these, which tells its chunk from most others.
    private static let openings = ["source", "programs", "obeysSources"].map { Array("{\"\($0)\":".utf8) }

    /// By version.
    private var plans: [String: Plan] = [:]

    mutating func read(_ entry: StorageEntry) {
        guard let bytes = Self.candidate(in: entry), let plan = try? JSON.decode(Plan.self, from: bytes) else { return }
        self.plans[String(contentDigest(of: bytes).prefix(ReleaseID.versionDigits))] = plan
    }

    /// Whether the keys decrypt the variables of a version. Nil if its plan was too large for one chunk.
    func isReadable(_ version: String, with kept: KeptKeys) -> Bool? {
        self.plans[version].map { $0.sealed.map(kept.canOpen) ?? true }
    }

    /// A small plan is stored with its artifact's name, and a larger one as a chunk.
    private static func candidate(in entry: StorageEntry) -> [UInt8]? {
        let isArtifact = entry.key.suffix(5).elementsEqual("/plan".utf8)
        guard entry.key.first == PartitionKeys.Kind.value.rawValue,
            isArtifact || entry.key.suffix(5).elementsEqual("\0data".utf8),
            let value = try? StateValue(decoding: entry.value).bytes
        else { return nil }
        if isArtifact { return (try? JSON.decode(StoreEntry.self, from: value))?.bytes }
        return self.openings.contains { value.starts(with: $0) } ? Array(value) : nil
    }
}
