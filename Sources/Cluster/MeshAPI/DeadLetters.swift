public import MeshCore

/// Which dead letter: the partition keeps a count of its own, so this is the same on every replica and for ever.
public struct DeadLetterID: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var partition: Partition
    public var number: UInt64

    public init(partition: Partition, number: UInt64) {
        self.partition = partition
        self.number = number
    }

    /// As `description` wrote it, such as `17-3`.
    public init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let partition = UInt16(parts[0]), let number = UInt64(parts[1]) else { return nil }
        self.init(partition: Partition(index: partition), number: number)
        // One spelling of each.
        guard self.description == text else { return nil }
    }

    public var description: String { "\(self.partition.index)-\(self.number)" }

    public static func < (left: DeadLetterID, right: DeadLetterID) -> Bool {
        (left.partition, left.number) < (right.partition, right.number)
    }
}

/// A part of the list of dead letters, in order of their ids.
public struct DeadLetterPage: Hashable, Sendable {
    public static let limitMax = 256

    /// The path prefix that the listed dead letters must match.
    public var prefix: String
    /// Behind this one.
    public var after: DeadLetterID?
    public var limit: Int

    public init(prefix: String = "", after: DeadLetterID? = nil, limit: Int = DeadLetterPage.limitMax) {
        self.prefix = prefix
        self.after = after
        self.limit = min(max(limit, 1), Self.limitMax)
    }
}

public enum DeadLetterAction: UInt8, Sendable {
    /// Back to the end of their mailboxes.
    case replay = 1
    /// Gone for good.
    case purge = 2
}
