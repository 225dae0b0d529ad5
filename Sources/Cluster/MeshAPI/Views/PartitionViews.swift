// What `meshnode partitions` shows. The names are those of the JSON, which is snake_case.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

public struct PartitionView: Codable, Sendable {
    public struct Replica: Codable, Sendable {
        public var node: String
        /// `leader`, `voter` or `learner`.
        public var role: String
        /// Entries that it lacks.
        public var lag: UInt64
        /// Not heard of late, or short of what it once held: it does not count.
        public var silent: Bool

        public init(node: String, role: String, lag: UInt64, silent: Bool) {
            self.node = node
            self.role = role
            self.lag = lag
            self.silent = silent
        }
    }

    public var partition: Int
    /// `ok`; `under_replicated`; `no_leader` where no member that answered leads it, which passes; or `no_quorum` where nobody can,
    /// because most of its voters are away.
    public var state: String
    public var replicas: [Replica]
    /// Waiting.
    public var messages: UInt64
    public var message_bytes: UInt64
    public var log_bytes: UInt64

    public init(
        partition: Int, state: String, replicas: [Replica], messages: UInt64, message_bytes: UInt64, log_bytes: UInt64
    ) {
        self.partition = partition
        self.state = state
        self.replicas = replicas
        self.messages = messages
        self.message_bytes = message_bytes
        self.log_bytes = log_bytes
    }
}

public struct PartitionsView: Codable, Sendable {
    public var partitions: [PartitionView]
    /// Names of members that did not answer in time: what they lead is shown as without a leader.
    public var missing: [String]

    public init(partitions: [PartitionView], missing: [String]) {
        self.partitions = partitions
        self.missing = missing
    }
}
