internal import Glibc
internal import Logging
internal import MeshRuntime
internal import Synchronization

/// Names the node's largest program while memory is low, and restarts a worker that has used the memory up.
///
/// A node that lacks memory takes no work, so a leak stops just before the kernel would end it. A large worker is not
/// necessarily the cause: it must have taken at least half of what has gone since memory was last plentiful.
final class LeakWatch: Sendable {
    private struct Sample {
        var freeBytes: UInt64
        var programs: [ProgramSize]
        var time = ContinuousClock.now

        /// The worker that has grown the most since `earlier`, if that explains the shortage.
        func cause(since earlier: Sample) -> ProgramSize? {
            func growth(of program: ProgramSize) -> Int {
                Int(program.bytes) - Int(earlier.programs.first { $0.process == program.process }?.bytes ?? 0)
            }
            let loss = Int(earlier.freeBytes) - Int(self.freeBytes)
            let worker = self.programs.filter(\.isWorker).max { growth(of: $0) < growth(of: $1) }
            return worker.flatMap { loss > 0 && 2 * growth(of: $0) >= loss ? $0 : nil }
        }
    }

    private struct State {
        var largest: ProgramSize?
        var restart: (worker: ProgramSize, time: ContinuousClock.Instant)?
    }

    /// Between two samples while memory is plentiful.
    private static let samplePeriod = Duration.seconds(10)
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
        var baseline: Sample?
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            guard let memory = reading.room else { continue }
            let isLow = memory.spareBytes < 0
            if !isLow { self.state.withLock { $0.largest = nil } }
            let isDue = baseline.map { .now - $0.time > Self.samplePeriod } ?? true
            guard isLow || isDue, let programs = await onThread(within: .seconds(5), ProgramSize.all) else { continue }
            let sample = Sample(freeBytes: memory.freeBytes, programs: programs)
            if isLow { self.state.withLock { $0.largest = programs.max { $0.bytes < $1.bytes } } }
            guard isLow, let earlier = baseline else {
                baseline = sample
                continue
            }
            guard room.short.contains(.memory), let worker = sample.cause(since: earlier) else { continue }
            await self.restart(worker, logger: logger)
            baseline = nil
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
