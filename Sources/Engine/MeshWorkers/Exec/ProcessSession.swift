internal import FoundationEssentials
internal import Glibc

enum ProcessSession {
    /// Kills every process in the session of `leader`, which must not have been reaped, so that its id is still taken.
    static func killAll(of leader: Int32) {
        for process in self.members(of: [leader]) { kill(process, SIGKILL) }
    }

    static func killLargest(of leaders: Set<Int32>) -> Int32? {
        let sizes = self.members(of: leaders).map { process in
            let pages = (try? String(contentsOfFile: "/proc/\(process)/statm", encoding: .utf8))?.split(separator: " ")
            return (resident: pages?.dropFirst().first.flatMap { Int($0) } ?? 0, process: process)
        }
        return sizes.max { $0 < $1 }.flatMap { $0.resident > 0 && kill($0.process, SIGKILL) == 0 ? $0.process : nil }
    }

    static func processes() -> [Int32] {
        ((try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []).compactMap { Int32($0) }
    }

    private static func members(of leaders: Set<Int32>) -> [Int32] {
        self.processes().filter { leaders.contains(getsid($0)) }
    }
}
