internal import Logging
internal import MeshAPI
internal import MeshWorkers

/// Kills the node's largest program shortly before its control group runs out of memory.
///
/// With `memory.oom.group`, which Kubernetes sets, the kernel would kill the daemon together with that program.
enum MemoryWatch {
    /// The fastest growth that is noticed in time.
    private static let bytesPerMillisecond: UInt64 = 4 << 20

    static func run(_ guardian: OrphanGuard, logger: Logger) async {
        let groups = MemoryReading().groups
        while !Task.isCancelled {
            let left = groups.bytesBeforeGroupKill
            if left == 0, let process = guardian.killLargest() {
                logger.warning(
                    "killed the largest program, since the node is out of memory; raise the container's limit",
                    metadata: ["pid": "\(process)"])
            }
            // A killed program needs a moment to give its memory back.
            let pause = left == 0 ? 100 : min(max((left ?? .max) / self.bytesPerMillisecond, 10), 1_000)
            try? await SharedTimer.sleep(atMost: .milliseconds(pause))
        }
    }
}
