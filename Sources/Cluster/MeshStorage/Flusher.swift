internal import MeshCore
internal import Synchronization

/// Writes tables from memory to files beside the batches, on a thread of its own.
final class Flusher: Sendable {
    private final class Progress: Sendable { let isBusy = Atomic(false) }

    private let worker: Worker<[Family]>
    private let progress: Progress

    init(_ database: Database) {
        let progress = Progress()
        self.progress = progress
        self.worker = Worker(name: "storage-flush") { orders in
            FreeSpace.wait(for: database.memtableBytes, at: database.path)
            for families in orders { demand { () throws(StorageError) in try database.flush(families) } }
            progress.isBusy.store(false, ordering: .releasing)
        }
    }

    var isBusy: Bool { self.progress.isBusy.load(ordering: .acquiring) }

    /// One order at a time.
    func begin(_ families: [Family]) {
        self.progress.isBusy.store(true, ordering: .relaxed)
        self.worker.submit(families)
    }

    func close() { self.worker.close() }
}
