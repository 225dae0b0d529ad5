// swift-format-ignore-file: AlwaysUseLowerCamelCase

/// What an operator can do about lost machines.
public protocol RecoveryControl: Sendable {
    /// Removes a member that is down, by name, id or id prefix, and keeps it out. Refuses if that could lose data.
    func evict(_ node: String) async throws -> RecoveryView
    /// Continues from the surviving replicas. Without `acceptingLoss`, only reports what that would do.
    func recover(acceptingLoss: Bool) async throws -> RecoveryView
    /// Takes a consistent cut of the whole mesh.
    func backup() async throws -> any BackupSource
    /// Notes that a backup of this mesh is stored. An older one than the last changes nothing.
    func recordBackup(of mesh: String, takenAt: UInt64) async throws
    /// Ends the pause of a restored mesh. Returns whether there was one.
    ///
    /// Without `force`, it refuses while a definition needs a stored secret that is unreadable.
    func resume(force: Bool) async throws -> Bool
}

/// The bytes of a backup file.
public protocol BackupSource: Sendable {
    var mesh: String { get }
    /// In milliseconds since 1970.
    var takenAt: UInt64 { get }

    /// Nil at the end.
    func next() async throws -> [UInt8]?
    /// Releases the snapshots that the nodes hold for this backup.
    func close() async
}

/// What an eviction or a recovery did, or would do.
public struct RecoveryView: Codable, Sendable {
    /// False for a preview, and if there was nothing to do.
    public var applied = false
    /// Names of the evicted members.
    public var evicted: [String] = []
    /// Partitions that continue from a replica with all acknowledged writes.
    public var intact: [Int] = []
    /// Partitions that continue from a replica that may lack the latest acknowledged writes.
    public var possibly_stale: [Int] = []
    /// Partitions without a surviving replica, which start empty.
    public var lost: [Int] = []
    /// The same for the meta group: `intact`, `possibly_stale` or `lost`. Absent if it has a quorum.
    public var meta_group: String?

    public init() {}
}
