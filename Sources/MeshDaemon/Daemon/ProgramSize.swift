internal import Glibc
internal import MeshAPI

/// The resident memory of the daemon, or of a program that it has started, with that program's children.
///
/// Mapped files do not count, because the kernel takes their pages back when it needs them.
struct ProgramSize: Sendable {
    var process: Int32
    var bytes: UInt64
    /// Such as `the worker shop`.
    var name: String
    var isWorker: Bool

    /// Blocks while it reads /proc. Each program leads a session of its own.
    static func all() -> [ProgramSize] {
        let processes = (directoryEntries("/proc") ?? []).compactMap { Int32($0) }
        let programs = Dictionary(grouping: processes, by: getsid).filter { self.isChild($0.key) }.map { leader, all in
            let variable = "MESHNODE_WORKER="
            let worker = self.text(leader, "environ").split(separator: "\0").first { $0.hasPrefix(variable) }
            let name = worker?.dropFirst(variable.count) ?? self.text(leader, "comm").dropLast()
            return ProgramSize(
                process: leader, bytes: all.map(self.residentBytes).reduce(0, +),
                name: "the \(worker == nil ? "program" : "worker") \(printable(String(name)))", isWorker: worker != nil)
        }
        return programs + [
            ProgramSize(process: getpid(), bytes: self.residentBytes(getpid()), name: "the daemon", isWorker: false)
        ]
    }

    static func isChild(_ process: Int32) -> Bool {
        var information = unsafe siginfo_t()
        // It neither waits nor takes the exit status. The buffer lasts for the call.
        return unsafe process > 0 && waitid(P_PID, id_t(process), &information, WEXITED | WNOHANG | WNOWAIT) == 0
    }

    private static func residentBytes(_ process: Int32) -> UInt64 {
        // The second number counts the resident pages, and the third those of them that belong to files.
        let pages: [UInt64] = self.text(process, "statm").split(separator: " ").compactMap { UInt64($0) }
        guard pages.count >= 3, pages[1] >= pages[2] else { return 0 }
        return (pages[1] - pages[2]) * UInt64(sysconf(Int32(_SC_PAGESIZE)))
    }

    private static func text(_ process: Int32, _ file: String) -> String {
        String(decoding: (try? FileIO.read("/proc/\(process)/\(file)", limit: 4 << 20)) ?? [], as: UTF8.self)
    }
}
