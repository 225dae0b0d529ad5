// What `meshnode partitions --verify` shows. The names are those of the JSON, which is snake_case.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

public struct VerificationView: Codable, Sendable {
    public struct Replica: Codable, Hashable, Sendable {
        public var node: String
        /// The entry of the log that its state is of.
        public var applied: UInt64
        /// The digest of all keys and values on the replica's disk, as 16 hexadecimal digits.
        public var digest: String

        public init(node: String, applied: UInt64, digest: String) {
            self.node = node
            self.applied = applied
            self.digest = digest
        }
    }

    public struct Partition: Codable, Sendable {
        public var partition: Int
        /// `equal`, `different`, or `moving` where the replicas were never seen at one entry.
        public var state: String
        public var replicas: [Replica]
    }

    public var partitions: [Partition]
    /// Names of nodes that are to have replicas and are away, or did not answer in time.
    public var missing: [String]

    public init(partitions: [Partition], missing: [String]) {
        self.partitions = partitions
        self.missing = missing
    }
}

extension VerificationView.Partition {
    public init(partition: Int, replicas: [VerificationView.Replica], isWhole: Bool = true) {
        let isAtOneEntry = isWhole && Set(replicas.map(\.applied)).count == 1
        let isEqual = Set(replicas.map(\.digest)).count == 1
        self.init(
            partition: partition, state: !isAtOneEntry ? "moving" : isEqual ? "equal" : "different",
            replicas: replicas.sorted { $0.node < $1.node })
    }
}
