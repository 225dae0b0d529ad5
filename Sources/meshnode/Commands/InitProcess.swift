internal import Glibc
internal import Synchronization

private let daemonProcess = Atomic<pid_t>(0)

/// Runs the same command as a child, and does the work of process 1 in a container: it passes signals on, and reaps the
/// orphans that programs leave behind. The daemon itself cannot reap them without taking its own children's exit statuses.
func runAsInit() throws -> Never {
    var attributes = posix_spawnattr_t()
    var unblocked = sigset_t()
    var child: pid_t = 0
    // Each call uses its pointers only until it returns. This thread blocks signals, which the child must not inherit.
    unsafe sigemptyset(&unblocked)
    unsafe posix_spawnattr_init(&attributes)
    unsafe posix_spawnattr_setsigmask(&attributes, &unblocked)
    unsafe posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
    let error = unsafe posix_spawn(&child, "/proc/self/exe", nil, &attributes, CommandLine.unsafeArgv, environ)
    guard error == 0 else { throw CommandFailure("cannot start the daemon as a child of process 1: error \(error)") }
    daemonProcess.store(child, ordering: .relaxed)
    for number in [SIGTERM, SIGINT, SIGHUP] { signal(number) { kill(daemonProcess.load(ordering: .relaxed), $0) } }
    var status: Int32 = 0
    while unsafe waitpid(-1, &status, 0) != child, errno != ECHILD {}
    // The exit code, or 128 plus the signal, as shells report it.
    exit(status & 0x7F == 0 ? (status >> 8) & 0xFF : 128 + status & 0x7F)
}
