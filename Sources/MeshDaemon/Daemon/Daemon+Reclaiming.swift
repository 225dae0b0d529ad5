internal import Glibc
internal import Logging
internal import MeshStorage

extension Daemon {
    private static let reclaimInterval = Duration.seconds(2)
    /// A node that writes less in an interval is quiet.
    private static let quietBytesMax = 512 << 10
    /// Intervals between two looks at a busy database, and between two trims of the heap.
    private static let rareRounds = 15

    /// Gives disk space and memory back after data was deleted or a load has ended.
    func reclaimSpace() async {
        var (written, quietRounds, round) = (0, 0, 0)
        while (try? await Task.sleep(for: Self.reclaimInterval)) != nil {
            round += 1
            let now = self.storage.writtenBytes
            quietRounds = now - exchange(&written, with: now) < Self.quietBytesMax ? quietRounds + 1 : 0
            // By the second round the groups have fallen asleep, and dropped their logs.
            let (isQuiet, isRare) = (quietRounds >= 2, round.isMultiple(of: Self.rareRounds))
            guard isQuiet || isRare else { continue }
            let hasReclaimed = await self.reclaimDisk(isQuiet: isQuiet)
            if hasReclaimed { self.logger.debug("reclaimed disk space") }
            if hasReclaimed || (isQuiet && isRare) { trimHeap() }
        }
    }

    /// Returns at once if the task is cancelled, because a compaction can take minutes.
    private func reclaimDisk(isQuiet: Bool) async -> Bool {
        let (results, result) = AsyncStream.makeStream(of: Bool.self, bufferingPolicy: .bufferingOldest(1))
        let free = Int(clamping: DiskRoom(of: self.directory.path)?.free ?? 0)
        self.storage.reclaimSpace(isQuiet: isQuiet, freeBytes: free) { result.yield($0) }
        return await results.first { _ in true } ?? false
    }
}

/// Returns freed memory to the system; glibc keeps it unless it lies at the end of a heap.
private func trimHeap() {
    // Swift's Glibc module lacks malloc.h. The type is that of malloc_trim(3).
    guard let symbol = unsafe dlsym(nil, "malloc_trim") else { return }
    _ = unsafe unsafeBitCast(symbol, to: (@convention(c) (Int) -> Int32).self)(0)
}
