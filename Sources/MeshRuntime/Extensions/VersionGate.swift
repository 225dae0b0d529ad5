internal import MeshCore
internal import Synchronization

/// Whether this node knows that its mesh uses `MeshVersion.extensions`.
///
/// The meta group's log decides that once and for good. The node stores it, so that it refuses older peers from the
/// first moment of its next start.
final class VersionGate: Sendable {
    private static let key = Array("entry-version".utf8)

    private let storage: any Storage
    private let state = Atomic(false)

    init(storage: any Storage) { self.storage = storage }

    var isOpen: Bool { self.state.load(ordering: .acquiring) }

    func recover() async throws {
        if try await self.storage.get(Self.key) != nil { self.state.store(true, ordering: .releasing) }
    }

    /// Takes note of a version that the mesh is known to write.
    func learn(_ version: UInt16) {
        guard version >= MeshVersion.extensions, !self.state.exchange(true, ordering: .acquiringAndReleasing) else {
            return
        }
        var writer = WireWriter()
        writer.write(version)
        var batch = StorageBatch()
        batch.put(Self.key, writer.bytes)
        // If a crash loses this write, the node learns the version again.
        self.storage.commit(batch) {}
    }
}
