/// What `meshnode data` tells about a database that nobody has open.
public struct DataReport: Encodable, Sendable {
    public enum Severity: String, Encodable, Sendable {
        /// Worth knowing; the node starts and does the right thing.
        case note
        /// Something that was promised is not there; the node starts and is careful until others have helped it.
        case loss
        /// Something is not what was written; what it concerns does not start.
        case damage
    }

    public struct Finding: Encodable, Sendable {
        public var severity: Severity
        /// What it concerns: `database`, `watermark`, `table messages` or `group 7`.
        public var place: String
        public var text: String
        public var fix: String

        private enum CodingKeys: String, CodingKey {
            case severity, place, text
            case fix = "mend"
        }

        public init(severity: Severity, place: String, text: String, fix: String) {
            self.severity = severity
            self.place = place
            self.text = text
            self.fix = fix
        }
    }

    public struct Table: Encodable, Sendable {
        public var name: String
        public var entries: Int
        /// Keys and values, before compression.
        public var bytes: Int

        public init(name: String, entries: Int, bytes: Int) {
            self.name = name
            self.entries = entries
            self.bytes = bytes
        }
    }

    public enum Status: String, Encodable, Sendable {
        case sound, short, removed, damaged
    }

    public struct Group: Encodable, Sendable {
        public var group: UInt32
        public var status: Status
        /// nil of a replica that cannot be read, or that is gone.
        public var replica: Replica?
        /// Values of its state.
        public var stateEntries = 0
        public var stateBytes = 0
    }

    public struct Replica: Encodable, Sendable {
        public var addedAt: UInt64
        public var incarnation: UInt32
        public var term: UInt64
        public var vote: String?
        /// The last entry that was dropped, the last one there is, and the one that the state is of.
        public var base: UInt64
        public var last: UInt64
        public var applied: UInt64
        public var logBytes: Int
        /// The hash chain up to the last entry: two replicas with the same have the same log.
        public var chain: String
        public var voters: [String]
        public var learners: [String]
        /// The log must reach this before its acknowledgements count.
        public var acknowledged: UInt64?
    }

    public struct Entry: Encodable, Sendable {
        public var index: UInt64
        public var term: UInt64
        public var kind: String
        public var bytes: Int
        public var chain: String
        /// Hexadecimal; nil if it was not asked for.
        public var payload: String?
    }

    public var path: String
    public var node: String
    public var format: UInt32
    /// Records of the journal so far, and the last of them that the watermark knows.
    public var commits: UInt64
    public var promised: UInt64?
    public var tables: [Table] = []
    public var groups: [Group] = []
    public var findings: [Finding] = []

    public init(path: String, node: String, format: UInt32, commits: UInt64) {
        self.path = path
        self.node = node
        self.format = format
        self.commits = commits
    }

    public func count(_ severity: Severity) -> Int { self.findings.count { $0.severity == severity } }
}
