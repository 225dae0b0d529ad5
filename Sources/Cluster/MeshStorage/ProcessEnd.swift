internal import Glibc
internal import MeshCore
internal import Synchronization

private let lastResort = Mutex<LastResort?>(nil)

private struct LastResort { var perform: @Sendable (String) -> Void }

extension RocksStorage {
    /// Sets what is called before a failed write ends the process. It may replace the process instead.
    public static func beforeEndingProcess(_ perform: @escaping @Sendable (_ reason: String) -> Void) {
        lastResort.withLock { $0 = LastResort(perform: perform) }
    }
}

/// Ends the process at once, with one line on standard error.
///
/// After a failed fsync the kernel may drop the dirty pages and report success the next time (Rebello et al., ATC 2020), so a
/// second try proves nothing. Only a restart, which reads what is really there, can go on.
///
/// Not `fatalError`: its backtrace would hold the lock and the sockets for seconds, in which nobody takes over, and it
/// prints memory, in which keys can stand.
func endProcess(because reason: String) -> Never {
    lastResort.withLock { $0?.perform(reason) }
    let fix =
        if reason.contains("No space left") || reason.contains("File too large") {
            "free disk space, then restart the node"
        } else if reason.contains("Too many open files") {
            "raise the open file limit, then restart the node"
        } else {
            "check the disk, then restart the node: it recovers from the data on disk"
        }
    let line = Array("meshnode is exiting: \(reason); \(fix)\n".utf8)
    _ = unsafe line.withUnsafeBytes { unsafe write(STDERR_FILENO, $0.baseAddress, $0.count) }
    _exit(1)
}

/// What must not fail, or the process ends.
func demand<Value>(_ body: () throws(StorageError) -> Value) -> Value {
    do { return try body() } catch { endProcess(because: "\(error)") }
}
