/// What `doctor` answers: everything that was looked at, worst first.
public struct DoctorView: Codable, Sendable {
    public enum Severity: String, Codable, Sendable, CaseIterable {
        /// Something does not work, or will be lost.
        case problem
        /// It works, but not as it should.
        case warning
        case fine
    }

    public struct Finding: Codable, Hashable, Sendable {
        public var severity: Severity
        /// `clock`, `ports`, `udp`, `mtu`, `disk`, `limits`, `folder`, `versions`, `keys`, `members` or `documents`.
        public var check: String
        /// A member, a file, an address.
        public var place: String
        public var what: String
        /// What to do about it; empty where nothing is wrong.
        public var fix: String

        private enum CodingKeys: String, CodingKey {
            case severity, check, place, what
            case fix = "mend"
        }

        public init(_ severity: Severity, _ check: String, _ place: String, _ what: String, fix: String = "") {
            self.severity = severity
            self.check = check
            self.place = place
            self.what = what
            self.fix = fix
        }
    }

    /// Name of the node that looked.
    public var node: String
    /// False: the daemon does not run, and only what can be seen without it was looked at.
    public var running: Bool
    public var findings: [Finding]

    public init(node: String, running: Bool, findings: [Finding]) {
        self.node = node
        self.running = running
        let rank = { (finding: Finding) in Severity.allCases.firstIndex(of: finding.severity) ?? 0 }
        self.findings = findings.enumerated()
            .sorted { (rank($0.element), $0.offset) < (rank($1.element), $1.offset) }.map(\.element)
    }

    public func count(_ severity: Severity) -> Int { self.findings.count { $0.severity == severity } }
}
