/// Small blobs of the node under names, such as definitions and remembered members: atomic batches in, single values and
/// ordered ranges out. What belongs to groups is in `GroupStorage`.
///
/// Nothing here waits. What takes time is answered through a callback, on a thread of the storage, so a callback does
/// little and never blocks. The caller bounds what it leaves outstanding.
public protocol Storage: Sendable {
    /// Makes a batch durable. Batches take effect whole and in the order they were given; those that wait together
    /// share one fsync. `done` is called once the batch is on disk; an empty batch is a barrier.
    ///
    /// There is no failure to handle: a disk that does not keep its word ends the process, because nothing that this
    /// process holds in memory can be trusted to be on disk from then on.
    func commit(_ batch: StorageBatch, done: @escaping @Sendable () -> Void)

    /// One value, or nil. Sees every batch whose `done` was called before.
    func get(_ key: [UInt8], done: @escaping @Sendable (Result<[UInt8]?, StorageError>) -> Void)

    /// Entries in ascending order of keys: at most `limit`, and no further once they have `bytesMax` bytes together.
    /// Sees every batch whose `done` was called before.
    func scan(
        _ range: StorageRange, limit: Int, bytesMax: Int,
        done: @escaping @Sendable (Result<[StorageEntry], StorageError>) -> Void)
}

/// Changes that take effect together or not at all. Of two changes of one key the later wins.
public struct StorageBatch: Sendable {
    public enum Change: Hashable, Sendable {
        case put(key: [UInt8], value: [UInt8])
        case delete(key: [UInt8])
    }

    public private(set) var changes: [Change] = []
    /// Keys and values together.
    public private(set) var byteCount = 0

    public init() {}

    public var isEmpty: Bool { self.changes.isEmpty }

    public mutating func put(_ key: [UInt8], _ value: [UInt8]) {
        self.changes.append(.put(key: key, value: value))
        self.byteCount += key.count + value.count
    }

    public mutating func delete(_ key: [UInt8]) {
        self.changes.append(.delete(key: key))
        self.byteCount += key.count
    }
}

public struct StorageEntry: Hashable, Sendable {
    public var key: [UInt8]
    public var value: [UInt8]

    public init(key: [UInt8], value: [UInt8]) {
        self.key = key
        self.value = value
    }
}

/// The entries whose keys begin with `prefix`, from `start` on.
public struct StorageRange: Hashable, Sendable {
    public var prefix: [UInt8]
    public var start: [UInt8]

    /// `start` is at least `prefix`; nil is the first key with the prefix.
    public init(prefix: [UInt8] = [], from start: [UInt8]? = nil) {
        self.prefix = prefix
        self.start = start ?? prefix
    }

    /// What comes after `key` in the same range.
    public func after(_ key: [UInt8]) -> StorageRange {
        StorageRange(prefix: self.prefix, from: key + [0])
    }
}

/// Why durable data could not be opened or read.
public struct StorageError: Error, Sendable {
    public enum Code: String, Sendable, CaseIterable {
        /// Another process holds the database.
        case inUse
        /// Bytes on disk are not what was written.
        case corrupt
        /// The directory cannot be read, written or created.
        case unreadable
        /// A newer meshnode wrote it.
        case newerFormat
        /// An older meshnode wrote it, and this one does not read that.
        case olderFormat
        /// It belongs to another NodeID than the key in the data directory.
        case wrongNode
        case failed
    }

    public var code: Code
    /// What was being done, with the place: `open /var/lib/meshnode/db`.
    public var operation: String
    public var cause: (any Error)?
    /// What the layer below said, and what an operator can do.
    public var detail: String

    public init(_ code: Code, operation: String, detail: String, cause: (any Error)? = nil) {
        self.code = code
        self.operation = operation
        self.detail = detail
        self.cause = cause
    }
}

extension StorageError: CustomStringConvertible {
    public var description: String { "cannot \(self.operation): \(self.detail)" }
}
