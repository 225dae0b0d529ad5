internal import MeshCore
internal import MeshRaft

/// A value as it lies on the disk.
protocol StoredRecord {
    init(decoding bytes: [UInt8]) throws(WireError)
}

extension Envelope: StoredRecord {}
extension StateValue: StoredRecord {}
extension TimerRecord: StoredRecord {}
extension IdempotencyRecord: StoredRecord {}
extension IdempotencyPage: StoredRecord {}

/// What applied entries write, before it goes to the disk, and what was read for those that are applied next.
///
/// The last change to a key wins. A message that is queued and consumed between two flushes is never written, which
/// makes short turns cheap.
struct WriteBuffer: Sendable {
    private struct Change: Sendable {
        var key: [UInt8]
        var value: [UInt8]?
        /// The disk has nothing under the key.
        var isNew: Bool
    }

    private var changes: [Change] = []
    private var places: [ByteKey: Int] = [:]
    private var learned: [ByteKey: [UInt8]?] = [:]
    /// Prefixes of keys whose deletion goes to the disk ahead of the changes.
    private var deletedPrefixes: [[UInt8]] = []
    /// About as much as all changes take, those of one key again and again included.
    private(set) var byteCount = 0

    /// What is under a key after the commands so far. Whatever may be asked was named by `missing`.
    subscript(key: [UInt8]) -> [UInt8]? {
        if let place = self.places[ByteKey(key)] { return self.changes[place].value }
        if self.isDeleted(key) { return nil }
        guard let value = self.learned[ByteKey(key)] else {
            preconditionFailure("nothing was learned of \(key), which an entry needs")
        }
        return value
    }

    /// The record under a key. What was read was checked by `learn`, and the rest was written here.
    func record<Record: StoredRecord>(_ key: [UInt8]) -> Record? {
        guard let bytes = self[key] else { return nil }
        do { return try Record(decoding: bytes) } catch { preconditionFailure("\(Record.self) under \(key): \(error)") }
    }

    mutating func learn(_ key: [UInt8], _ value: [UInt8]?) { self.learned[ByteKey(key)] = .some(value) }

    /// What the disk holds is older than a change that waits.
    func knows(_ key: [UInt8]) -> Bool {
        self.places.index(forKey: ByteKey(key)) != nil || self.learned.index(forKey: ByteKey(key)) != nil
            || self.isDeleted(key)
    }

    private func isDeleted(_ key: [UInt8]) -> Bool { self.deletedPrefixes.contains { key.starts(with: $0) } }

    mutating func forgetLearned() { self.learned.removeAll(keepingCapacity: true) }

    /// `isNew`: the caller knows that the disk has nothing under the key, so that removing it may cost nothing.
    mutating func put(_ key: [UInt8], _ value: [UInt8], isNew: Bool = false) { self.set(key, value, isNew: isNew) }

    mutating func delete(_ key: [UInt8]) { self.set(key, nil, isNew: false) }

    /// Deletes all keys with a prefix. It costs the same for any number of stored keys: compaction removes them later.
    mutating func deleteAll(_ prefix: [UInt8]) {
        for place in self.changes.indices where self.changes[place].key.starts(with: prefix) {
            (self.changes[place].value, self.changes[place].isNew) = (nil, true)
        }
        self.deletedPrefixes.append(prefix)
        self.byteCount += prefix.count
    }

    private mutating func set(_ key: [UInt8], _ value: [UInt8]?, isNew: Bool) {
        self.byteCount += key.count + (value?.count ?? 0)
        if let place = self.places[ByteKey(key)] {
            self.changes[place].value = value
        } else {
            self.places[ByteKey(key)] = self.changes.count
            self.changes.append(Change(key: key, value: value, isNew: isNew))
        }
    }

    /// Empties it into the batch.
    mutating func drain(into batch: inout StateBatch) {
        for prefix in exchange(&self.deletedPrefixes, with: []) { batch.deletePrefix(prefix) }
        for change in self.changes {
            if let value = change.value {
                batch.put(change.key, value)
            } else if !change.isNew {
                batch.delete(change.key)
            }
        }
        self.changes.removeAll(keepingCapacity: true)
        self.places.removeAll(keepingCapacity: true)
        self.byteCount = 0
    }
}
