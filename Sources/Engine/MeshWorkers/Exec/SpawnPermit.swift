internal import Glibc
internal import Synchronization

/// Permission to start a program, given only while enough file descriptors are free.
///
/// swift-subprocess ends the process if it can create only some of a program's pipes, and so does a database that cannot
/// open a file.
final class SpawnPermit: Sendable {
    /// Three pipes, the process and its working directory.
    private static let descriptorsPerSpawn = 8
    private static let spawning = Mutex(0)

    private let isHeld = Atomic(true)

    /// Nil if too few descriptors are free.
    static func take() -> SpawnPermit? {
        let limit = Int(getdtablesize())
        let isGranted = self.spawning.withLock { spawning in
            let needed = min(128, limit / 8) + (spawning + 1) * self.descriptorsPerSpawn
            guard self.hasFreeDescriptors(needed, limit: limit) else { return false }
            spawning += 1
            return true
        }
        return isGranted ? SpawnPermit() : nil
    }

    private init() {}

    deinit { self.release() }

    /// The program has started, so its descriptors are open and count by themselves.
    func release() {
        if self.isHeld.exchange(false, ordering: .relaxed) { Self.spawning.withLock { $0 -= 1 } }
    }

    /// The highest numbers are handed out last, so one look at them is usually enough. It needs no descriptor itself.
    private static func hasFreeDescriptors(_ needed: Int, limit: Int) -> Bool {
        var free = 0
        var end = limit
        while free < needed, end > 0 {
            let start = max(0, end - needed)
            var entries = (start..<end).map { pollfd(fd: Int32($0), events: 0, revents: 0) }
            // The kernel writes to the array during the call alone.
            guard unsafe poll(&entries, nfds_t(end - start), 0) >= 0 else { return false }
            free += entries.count { Int32($0.revents) & POLLNVAL != 0 }
            end = start
        }
        return free >= needed
    }
}

/// Makes the kernel kill a program rather than the daemon when memory runs out. The program's children inherit this.
func preferForOOMKill(_ process: Int32) {
    // Both calls use their pointers only until they return.
    let file = unsafe open("/proc/\(process)/oom_score_adj", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    _ = unsafe write(file, "1000", 4)
    close(file)
}
