internal import FoundationEssentials
internal import Glibc

enum ProcessSession {
    /// Kills every process in the session of `leader`, which must not have been reaped, so that its id is still taken.
    static func killAll(of leader: Int32) {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
        for name in names {
            guard let process = Int32(name), getsid(process) == leader else { continue }
            kill(process, SIGKILL)
        }
    }
}
