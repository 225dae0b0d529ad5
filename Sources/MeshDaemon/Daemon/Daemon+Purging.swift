internal import Logging
internal import MeshAgents
internal import MeshRuntime
internal import MeshStorage

extension Daemon {
    private static let erasurePollPeriod = Duration.seconds(60)
    /// A large value is removed two minutes after its run.
    private static let purgeDelay = Duration.seconds(130)
    /// A purge rewrites the whole database.
    private static let purgePause = Duration.seconds(3_600)

    /// Removes erased end users from this node's disk. The file `purged` names the last erasure that has left it, so a
    /// node that was down catches up.
    func purgeErasures(_ tools: ToolEnvironment) async {
        guard let memory = try? tools.memory() else { return }
        let file = self.directory.path + "/purged"
        var purged = (try? FileIO.read(file, limit: 64)).map { String(decoding: $0, as: UTF8.self) }
        while (try? await Task.sleep(for: Self.erasurePollPeriod)) != nil {
            guard self.runtime.supports(.erasures), let erasure = try? await memory.lastErasure(), erasure != purged
            else { continue }
            do {
                try await Task.sleep(for: Self.purgeDelay)
                guard try await self.runtime.purgeLogs() else { continue }
                guard try await self.purgeDatabase() else {
                    self.logger.warning("erased users remain on the disk, which lacks room to rewrite the database")
                    continue
                }
                try FileIO.replace(file, with: Array(erasure.utf8))
                purged = erasure
                self.logger.info("purged erased users from the disk")
                try await Task.sleep(for: Self.purgePause)
            } catch {
                guard !Task.isCancelled else { return }
                self.logger.warning("cannot record the purge of erased users", metadata: ["reason": "\(error)"])
            }
        }
    }

    /// Throws at once if the task is cancelled, because a compaction can take minutes.
    private func purgeDatabase() async throws -> Bool {
        let (results, result) = AsyncStream.makeStream(of: Bool.self, bufferingPolicy: .bufferingOldest(1))
        self.storage.purge(freeBytes: Int(clamping: DiskRoom(of: self.directory.path)?.free ?? 0)) { result.yield($0) }
        let hasPurged = await results.first { _ in true }
        try Task.checkCancellation()
        return hasPurged == true
    }
}
