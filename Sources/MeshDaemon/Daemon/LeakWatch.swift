internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshRuntime
internal import Synchronization

/// Names the node's largest program while memory is low, and restarts a worker that has used the memory up.
///
/// A node that lacks memory takes no work, so a leak stops just before the kernel would end it. A large worker is not
/// necessarily the cause: the workers must have taken at least half of what has gone since memory was last plentiful.
/// They count together, because a leak is spread over the replicas.
final class LeakWatch: Sendable {
    private struct Sample {
        var freeBytes: UInt64
        var programs: [ProgramSize]
        var time = ContinuousClock.now

        var workerBytes: Int { self.programs.filter(\.isWorker).reduce(0) { $0 + Int($1.bytes) } }

        /// The worker that has grown the most since `earlier`, if the workers' growth explains the shortage.
        func cause(since earlier: Sample) -> ProgramSize? {
            // A new process may have replaced one of the workers that have ended, as in a deploy.
            let running = Set(self.programs.map(\.process))
            let ended = earlier.programs.filter { $0.isWorker && !running.contains($0.process) }
            let released: UInt64 = ended.map(\.bytes).reduce(0, +)
            func growth(of program: ProgramSize) -> Int {
                let before: UInt64 = earlier.programs.first { $0.process == program.process }?.bytes ?? released
                return Int(program.bytes) - Int(before)
            }
            let loss = Int(earlier.freeBytes) - Int(self.freeBytes)
            let taken: Int = self.workerBytes - earlier.workerBytes
            guard loss > 0, 2 * taken >= loss else { return nil }
            return self.programs.filter(\.isWorker).max { growth(of: $0) < growth(of: $1) }
        }
    }

    private struct State {
        var largest: ProgramSize?
        var restart: (worker: ProgramSize, time: ContinuousClock.Instant)?
    }

    /// Between two samples while memory is plentiful.
    private static let samplePeriod = Duration.seconds(10)
    /// A step that needs much memory for a moment gives it back by itself.
    private static let shortageMin = Duration.seconds(10)
    /// For a worker to finish its steps.
    private static let stopTimeout = Duration.seconds(10)
    private static let warningLifetime = Duration.seconds(3_600)

    private let state = Mutex(State())

    var warnings: [Warning] {
        let state = self.state.withLock { $0 }
        var warnings: [Warning] = []
        if let largest = state.largest {
            let text = "the node's largest program is \(largest.name) (pid \(largest.process))"
            warnings.append(
                Warning("\(text), with \(largest.bytes.megabytes) of memory", fix: "check whether it needs that much"))
        }
        if let (worker, time) = state.restart, .now - time < Self.warningLifetime {
            let text =
                "\(worker.name) was restarted, since it had grown to \(worker.bytes.megabytes) and used up the memory"
            warnings.append(Warning(text, fix: "look for a leak in its code, or add memory"))
        }
        return warnings
    }

    func run(_ room: RoomGuard, logger: Logger) async {
        let reading = MemoryReading()
        // Never taken while memory is low, since then the mere start of a worker would explain the shortage.
        var baseline: Sample?
        var shortSince: ContinuousClock.Instant?
        var isExplained = false
        while (try? await SharedTimer.sleep(atMost: .seconds(1))) != nil {
            let isDue = baseline.map { .now - $0.time > Self.samplePeriod } ?? true
            let wasLow = shortSince != nil || self.state.withLock { $0.largest != nil }
            // The guard reads the memory every second anyway.
            guard isDue || wasLow || room.isMemoryLow, let memory = reading.room else { continue }
            let isLow = memory.spareBytes < 0
            if !isLow { self.state.withLock { $0.largest = nil } }
            if room.short.contains(.memory) {
                shortSince = shortSince ?? ContinuousClock.now
            } else {
                shortSince = nil
                isExplained = false
            }
            guard isLow || isDue, let programs = await onThread(within: .seconds(5), ProgramSize.all) else { continue }
            let sample = Sample(freeBytes: memory.freeBytes, programs: programs)
            guard isLow else {
                baseline = sample
                continue
            }
            self.state.withLock { $0.largest = programs.max { $0.bytes < $1.bytes } }
            guard let since = shortSince, ContinuousClock.now - since >= Self.shortageMin else { continue }
            if let earlier = baseline, let worker = sample.cause(since: earlier) {
                await self.restart(worker, logger: logger)
                shortSince = nil
            } else if !isExplained {
                isExplained = true
                logger.notice("no worker is restarted, since their growth does not explain the lack of memory")
            }
        }
    }

    /// Its supervisor starts it again, and ends its children.
    private func restart(_ worker: ProgramSize, logger: Logger) async {
        logger.warning(
            "restarting a worker that has used up the memory",
            metadata: ["name": "\(worker.name)", "pid": "\(worker.process)", "size": "\(worker.bytes.megabytes)"])
        self.state.withLock { $0.restart = (worker, .now) }
        kill(worker.process, SIGTERM)
        let deadline = ContinuousClock.now + Self.stopTimeout
        while ProgramSize.isChild(worker.process), (try? await Task.sleep(for: .milliseconds(100))) != nil {
            guard .now > deadline else { continue }
            if ProgramSize.isChild(worker.process) { kill(worker.process, SIGKILL) }
            return
        }
    }
}
