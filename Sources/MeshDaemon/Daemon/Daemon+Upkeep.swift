internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshKnowledge
internal import MeshRuntime
internal import MeshStorage
internal import MeshTransport

// What the node does for whoever looks after it: the service manager, and the operator whose machine runs full.

extension Daemon {
    /// How often the manager hears how it goes, if it does not want to hear from the watchdog more often.
    private static let reportInterval = Duration.seconds(5)
    /// A start that waits for a seed may take as long as it takes, but not without a word.
    private static let extensionMicroseconds = 30_000_000

    /// Tells the state, asks for more time while no seed answers, and feeds the watchdog: not because this task runs, but
    /// because the parts that the node cannot live without have answered.
    func keepInformed(_ manager: ServiceManager) async {
        let waitLimit = manager.watchdog
        let interval = min(Self.reportInterval, waitLimit.map { $0 / 4 } ?? Self.reportInterval)
        var told = ""
        while !Task.isCancelled {
            self.pulse.take(self.askForSign)
            let silent = waitLimit.map { self.pulse.silent(for: $0 / 2) } ?? []
            if silent.isEmpty {
                if waitLimit != nil { manager.tell("WATCHDOG=1") }
            } else {
                self.logger.critical(
                    "a component of the node is unresponsive; waiting for the service manager to stop the process",
                    metadata: ["parts": "\(silent.map(\.rawValue).joined(separator: ","))"])
            }
            if self.state.phase == .joining {
                manager.tell("EXTEND_TIMEOUT_USEC=\(Self.extensionMicroseconds)")
            }
            let report = self.report
            if report != told, self.state.phase != .leaving { manager.tell("STATUS=\(report)") }
            told = report
            try? await Task.sleep(for: interval)
        }
    }

    @Sendable func askForSign(of part: Pulse.Part, _ answer: @escaping @Sendable () -> Void) {
        switch part {
        case .gossip: self.network.signOfGossip(answer)
        case .streams: self.network.signOfStreams(answer)
        case .storage: self.storage.commit(StorageBatch(), done: answer)
        }
    }

    private var report: String {
        switch self.state.phase {
        case .joining: return "joining: no seed has answered yet"
        case .leaving: return "leaving the mesh"
        case .ready:
            let others = self.network.placeable.count - 1
            let warnings = self.room.warnings.map { "; \($0)" }.joined()
            return "ready, with \(others) other member\(others == 1 ? "" : "s")\(warnings)"
        }
    }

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
            guard self.runtime.knowsMesh, let erasure = try? await memory.lastErasure(), erasure != purged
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

    private static let reclaimInterval = Duration.seconds(2)
    /// A node that writes less in an interval is quiet.
    private static let quietBytesMax = 512 << 10
    /// Intervals between two looks at a busy database, and between two trims of the heap.
    private static let rareRounds = 15

    /// Gives disk space and memory back after data was deleted or a load has ended.
    func reclaimSpace() async {
        var written = 0
        var quietRounds = 0
        var round = 0
        while (try? await SharedTimer.sleep(atMost: Self.reclaimInterval)) != nil {
            round += 1
            let now = self.storage.writtenBytes
            quietRounds = now - exchange(&written, with: now) < Self.quietBytesMax ? quietRounds + 1 : 0
            // By the second round the groups have fallen asleep, and dropped their logs.
            let isQuiet = quietRounds >= 2
            let isRare = round.isMultiple(of: Self.rareRounds)
            guard isQuiet || isRare || self.room.isDiskLow else { continue }
            let hasReclaimed = await self.reclaimDisk(isQuiet: isQuiet)
            if hasReclaimed { self.logger.debug("reclaimed disk space") }
            if hasReclaimed || (isQuiet && isRare) { trimHeap() }
        }
    }

    /// Returns at once if the task is cancelled, because a compaction can take minutes.
    private func reclaimDisk(isQuiet: Bool) async -> Bool {
        let (results, result) = AsyncStream.makeStream(of: Bool.self, bufferingPolicy: .bufferingOldest(1))
        let free = Int(clamping: DiskRoom(of: self.directory.path)?.free ?? 0)
        self.storage.reclaimSpace(isQuiet: isQuiet, isLow: self.room.isDiskLow, freeBytes: free) { result.yield($0) }
        return await results.first { _ in true } ?? false
    }
}

/// Returns freed memory to the system; glibc keeps it unless it lies at the end of a heap.
private func trimHeap() {
    // Swift's Glibc module lacks malloc.h. The type is that of malloc_trim(3).
    guard let symbol = unsafe dlsym(nil, "malloc_trim") else { return }
    _ = unsafe unsafeBitCast(symbol, to: (@convention(c) (Int) -> Int32).self)(0)
}
