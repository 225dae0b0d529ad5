internal import FoundationEssentials
internal import Glibc
internal import Logging

/// Starts the daemon again in its own process after a write has found the disk full, and then waits for room.
///
/// Any program can take the last block, and the database cannot go on after a failed write. A node that only stood still
/// would keep its leases. This way the other members take over as after a crash, and nobody has to start the node again.
package struct FullDiskRestart: Sendable {
    /// Has the name of the process, which `execve` replaces.
    private static let variable = "MESHNODE_FULL_DISK_RESTART"
    private static let namePath = "/proc/self/comm"
    /// With less than the reserve, a start is tried only this rarely. It is tried, because only a running node can delete.
    private static let lowRetry = (pause: Duration.seconds(60), freeMin: UInt64(4 << 20))

    /// As it was before the daemon took the service manager's variables out.
    private let environment = ProcessInfo.processInfo.environment

    /// Whether this start follows a full disk.
    package var hasHappened: Bool { self.environment[Self.variable] != nil }

    package init() {}

    /// Whether a node on this path's disk would wait.
    package static func lacksRoom(at path: String) -> Bool {
        DiskRoom(of: path).map { !$0.isReadOnly && $0.free < $0.reserve } ?? false
    }

    /// Returns only if the failure has another cause, or the program cannot be executed.
    func perform(after failure: String) {
        guard failure.contains("No space left") else { return }
        Logger(label: "node").critical(
            "the disk is full: the node is down until it has free space", metadata: ["reason": "\(failure)"])
        var environment = self.environment
        let name = FileManager.default.contents(atPath: Self.namePath)?.prefix { $0 != 0x0A } ?? Data()
        environment[Self.variable] = name.isEmpty ? "meshnode" : String(decoding: name, as: UTF8.self)
        for entry in (try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")) ?? [] {
            if let descriptor = Int32(entry), descriptor > STDERR_FILENO { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
        }
        // The copies are never freed, and the set lasts for its call. The new program inherits this thread's signal mask.
        let arguments = unsafe CommandLine.arguments.map { unsafe strdup($0) } + [nil]
        let variables = unsafe environment.map { unsafe strdup("\($0)=\($1)") } + [nil]
        var none = sigset_t()
        unsafe pthread_sigmask(SIG_SETMASK, &none, nil)
        unsafe execve("/proc/self/exe", arguments, variables)
    }

    /// Has no deadline, because only an operator or another program can end the wait. A signal still stops the node.
    func waitForRoom(in directory: String, telling manager: ServiceManager?) async throws {
        guard let name = self.environment[Self.variable] else { return }
        // The name is a literal. No other thread reads the environment yet.
        _ = unsafe unsetenv(Self.variable)
        try? Data(name.utf8).write(to: URL(filePath: Self.namePath))
        signal(SIGHUP) { _ in }
        for number in [SIGTERM, SIGINT] { signal(number) { _ in _exit(0) } }
        defer { for number in [SIGTERM, SIGINT] { signal(number, SIG_DFL) } }
        let needed = DiskRoom(of: directory)?.reserve ?? 0
        Logger(label: "node").error(
            "waiting for free disk space", metadata: ["needed": "\(needed.megabytes)", "folder": "\(directory)"])
        let retry = ContinuousClock.now + Self.lowRetry.pause
        while true {
            manager?.tell("WATCHDOG=1", "EXTEND_TIMEOUT_USEC=30000000", "STATUS=waiting for free disk space")
            try await Task.sleep(for: .seconds(1))
            // The programs of the earlier start are still children of this process. Their guard has killed them.
            while waitpid(-1, nil, WNOHANG) > 0 {}
            guard let disk = DiskRoom(of: directory) else { return }
            if disk.free >= (.now < retry ? needed : Self.lowRetry.freeMin) { return }
        }
    }
}
