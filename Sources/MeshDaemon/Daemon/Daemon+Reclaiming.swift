internal import Logging
internal import MeshRuntime
internal import MeshStorage

extension Daemon {
    private static let reclaimInterval = Duration.seconds(2)
    private static let reclaimBytesMin = 16 << 20

    /// Compacts the database when most of a backlog has been consumed.
    func reclaimSpace() async {
        var peak = 0
        repeat {
            let backlog = self.runtime.backlogBytes
            peak = max(peak, backlog)
            let (freed, stored) = (peak - backlog, self.storage.tableBytes)
            // A compaction rewrites everything, so it must gain enough, and what remains must fit on the disk.
            guard freed >= max(Self.reclaimBytesMin, stored / 8), backlog <= peak / 4,
                Int(clamping: DiskRoom(of: self.folder.path)?.free ?? 0) > stored - freed
            else { continue }
            self.logger.info("compacting the database after a backlog", metadata: ["consumed_bytes": "\(freed)"])
            self.storage.reclaimSpace()
            peak = backlog
        } while (try? await Task.sleep(for: Self.reclaimInterval)) != nil
    }
}
