internal import MeshCore
internal import MeshRaft

/// The state of one group on a simulated disk: ordered bytes under bytes, with a hash over all of them.
struct KeyValueStore: DiskMachine {
    private var pages = SortedPages()
    /// Independent of the order in which keys came to be, so that two replicas agree exactly if their contents do.
    private(set) var hash: UInt64 = 0

    init() {}

    subscript(key: [UInt8]) -> [UInt8]? { self.pages[key] }

    /// What was under the keys that a batch has changed, in the order of its changes.
    struct Undo: Sendable {
        fileprivate var before: [(key: [UInt8], value: [UInt8]?)] = []
    }

    mutating func perform(_ batch: StateBatch) -> Undo {
        var undo = Undo()
        undo.before.reserveCapacity(batch.changes.count)
        for change in batch.changes {
            switch change {
            case .put(let key, let value):
                undo.before.append((key, self.set(key, value)))
            case .delete(let key): undo.before.append((key, self.set(key, nil)))
            case .deletePrefix(let prefix):
                for entry in self.read(.range(prefix: prefix, start: prefix, limit: .max, bytesMax: .max)) {
                    undo.before.append((entry.key, self.set(entry.key, nil)))
                }
            }
        }
        return undo
    }

    mutating func revert(_ undo: Undo) {
        for (key, value) in undo.before.reversed() { _ = self.set(key, value) }
    }

    /// Returns what was there.
    private mutating func set(_ key: [UInt8], _ value: [UInt8]?) -> [UInt8]? {
        let before = self.pages.set(key, value)
        if let before { self.hash &-= Self.hash(key, before) }
        if let value { self.hash &+= Self.hash(key, value) }
        return before
    }

    func read(_ read: StateRead) -> [StorageEntry] {
        switch read {
        case .key(let key): return self[key].map { [StorageEntry(key: key, value: $0)] } ?? []
        case .range(let prefix, let start, let limit, let bytesMax):
            var entries: [StorageEntry] = []
            var bytes = 0
            let first = start.lexicographicallyPrecedes(prefix) ? prefix : start
            self.pages.scan(from: first) { key, value in
                guard key.starts(with: prefix), entries.count < limit, bytes < bytesMax else { return false }
                bytes += key.count + value.count
                entries.append(StorageEntry(key: Array(key), value: Array(value)))
                return true
            }
            return entries
        case .slice(let range, let limit, let bytesMax):
            var entries: [StorageEntry] = []
            self.pages.scan(from: range.start) { key, value in
                guard key.lexicographicallyPrecedes(range.end) else { return false }
                entries.append(StorageEntry(key: Array(key), value: Array(value)))
                return true
            }
            var bytes = 0
            return (range.isReversed ? entries.reversed() : entries).prefix(limit).filter { entry in
                defer { bytes += entry.key.count + entry.value.count }
                return bytes < bytesMax
            }
        }
    }

    private static func hash(_ key: [UInt8], _ value: [UInt8]) -> UInt64 {
        var trace = Trace()
        trace.record(key)
        trace.record(value)
        return trace.hash
    }

    // MARK: Snapshots

    var snapshot: [UInt8] { self.pages.bytes }

    init?(snapshot: [UInt8]) {
        var reader = WireReader(snapshot.raw)
        do throws(WireError) {
            while reader.offset < snapshot.count {
                let key = try reader.bytes(limit: snapshot.count)
                let value = try reader.bytes(limit: snapshot.count)
                _ = self.set(key, value)
            }
        } catch { return nil }
    }
}
