internal import MeshCore
internal import Synchronization

/// The version of log entries that this node knows its mesh to use.
///
/// The meta group's log raises it for good. The node stores it, so that it refuses the previous release from the first moment of
/// its next start.
final class VersionGate: Sendable {
    private static let key = Array("entry-version".utf8)

    private let storage: any Storage
    private let state = Atomic<UInt16>(1)

    init(storage: any Storage) { self.storage = storage }

    var version: UInt16 { self.state.load(ordering: .acquiring) }

    func recover() async throws {
        guard let bytes = try await self.storage.get(Self.key) else { return }
        var reader = WireReader(bytes.raw)
        self.state.max(try reader.read(), ordering: .releasing)
    }

    /// Takes note of a version that the mesh is known to write.
    func learn(_ version: UInt16) {
        guard self.state.max(version, ordering: .acquiringAndReleasing).oldValue < version else { return }
        var writer = WireWriter()
        writer.write(version)
        var batch = StorageBatch()
        batch.put(Self.key, writer.bytes)
        // If a crash loses this write, the node learns the version again.
        self.storage.commit(batch) {}
    }
}
