internal import Glibc

/// How a child has ended. It is looked at and not reaped (waitid(2), `WNOWAIT`): its number stays taken until its group is killed.
struct ExitStatus: CustomStringConvertible {
    private let isSignal: Bool
    private let number: Int32

    /// Nil: it lives on. A process closes its files a moment before it is over, so this waits up to half a second.
    static func awaited(of child: Int32) async -> ExitStatus? {
        for doublings in 0..<9 {
            if let status = ExitStatus(of: child) { return status }
            try? await Task.sleep(for: .milliseconds(1 << doublings))
        }
        return ExitStatus(of: child)
    }

    init?(of child: Int32) {
        // A union with pointers, of which only numbers are read; the kernel writes to it during the call alone.
        var info = unsafe siginfo_t()
        guard unsafe waitid(P_PID, id_t(child), &info, WEXITED | WNOHANG | WNOWAIT) == 0,
            unsafe info.si_signo == SIGCHLD
        else { return nil }
        self.isSignal = unsafe info.si_code != CLD_EXITED
        self.number = unsafe info._sifields._sigchld.si_status
    }

    var description: String {
        guard self.isSignal else { return "it exited with status \(self.number)" }
        let name = Self.signals[self.number].map { " (\($0))" } ?? ""
        return "it was killed by signal \(self.number)\(name)"
    }

    private static let signals = [
        SIGABRT: "SIGABRT", SIGBUS: "SIGBUS", SIGFPE: "SIGFPE", SIGILL: "SIGILL", SIGSEGV: "SIGSEGV",
        SIGTERM: "SIGTERM",
        SIGKILL: "SIGKILL; did memory or its time run out?",
    ]
}
