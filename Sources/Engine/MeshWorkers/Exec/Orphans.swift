internal import FoundationEssentials
internal import Glibc

/// Names one start of a program. The program has it in its environment, and passes it on to its children.
struct ProgramStart: CustomStringConvertible {
    static let variable = "_MESHNODE_START"

    let daemon: String
    let number: Int

    var description: String { "\(self.daemon)-\(self.number)" }
}

/// What the guard kills when the daemon has ended. A line such as `12 345 +7` names the process groups 12 and 345, and
/// the programs from the start with number 7 on, whose groups may be missing.
public struct Orphans {
    private(set) var groups: [Int32] = []
    private(set) var firstUnlistedStart = 0

    public init() {}

    /// Nil if it is no such line. The groups 0 and 1 would mean everybody.
    public init?(line: some StringProtocol) {
        for word in line.split(separator: " ") {
            if word.first == "+", let number = Int(word) {
                self.firstUnlistedStart = number
            } else {
                guard let group = Int32(word), group > 1 else { return nil }
                self.groups.append(group)
            }
        }
    }

    /// Call this in the guard's process, whose environment names the daemon.
    public func kill() {
        for group in self.groups { Glibc.kill(-group, SIGKILL) }
        guard let daemon = ProcessInfo.processInfo.environment[ProgramStart.variable] else { return }
        self.killUnlisted(of: daemon)
        // The kernel closes a new program's copy of the pipe a moment before it shows the program's environment.
        usleep(100_000)
        self.killUnlisted(of: daemon)
    }

    private func killUnlisted(of daemon: String) {
        let prefix = Array("\(ProgramStart.variable)=\(daemon)-".utf8)
        for process in ProcessSession.processes() {
            guard let file = try? Data(contentsOf: URL(filePath: "/proc/\(process)/environ")),
                let entry = file.split(separator: 0).first(where: { $0.starts(with: prefix) }),
                let number = Int(String(decoding: entry.dropFirst(prefix.count), as: UTF8.self)),
                number >= self.firstUnlistedStart
            else { continue }
            let group = getpgid(process)
            if group > 1 { Glibc.kill(-group, SIGKILL) }
        }
    }
}
