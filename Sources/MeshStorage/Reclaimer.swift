internal import MeshCore
internal import Synchronization

/// Gives the space of deleted data back to the file system, on a thread of its own.
///
/// RocksDB compacts only while it is written to, so a consumed backlog would stay on an idle node's disk.
final class Reclaimer: Sendable {
    private enum Stage: Sendable { case flush, compact }

    /// Nil once closed: the database closes with its last reference.
    private let open = Mutex<(database: Database, worker: Worker<Stage>)?>(nil)

    init(_ database: Database, writer: Worker<Committer.Job>) {
        let worker = Worker<Stage>(name: "storage-reclaim") { [weak self] stages in
            if stages.contains(.flush) {
                demand { () throws(StorageError) in try database.flush([.groupState]) }
                writer.submit(.dropLogs { [weak self] in self?.submit(.compact) })
            }
            if stages.contains(.compact) { for family in [Family.groupLog, .groupState] { database.compact(family) } }
        }
        self.open.withLock { $0 = (database, worker) }
    }

    var fileBytes: Int { self.open.withLock { $0?.database.groupFileBytes ?? 0 } }

    func begin() { self.submit(.flush) }

    func close() {
        guard let (database, worker) = self.open.withLock({ $0.take() }) else { return }
        database.stopCompacting()
        worker.close()
    }

    private func submit(_ stage: Stage) { self.open.withLock { _ = $0?.worker.submit(stage) } }
}
