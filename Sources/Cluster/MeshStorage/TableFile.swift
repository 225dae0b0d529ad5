/// One of RocksDB's sorted files.
struct TableFile {
    var level: Int
    var byteCount: Int
    var firstKey: [UInt8]
    var lastKey: [UInt8]
}

extension [TableFile] {
    /// Ascending ranges that cover all keys, one for each file of the last level.
    var narrowRanges: [(first: [UInt8], last: [UInt8])] {
        let isBefore: ([UInt8], [UInt8]) -> Bool = { $0.lexicographicallyPrecedes($1) }
        guard let level = self.map(\.level).max(), let first = self.map(\.firstKey).min(by: isBefore),
            let last = self.map(\.lastKey).max(by: isBefore)
        else { return [] }
        let inner = self.filter { $0.level == level }.map(\.firstKey).sorted(by: isBefore).dropFirst()
        let bounds: [[UInt8]] = [first] + inner + [last]
        return zip(bounds, bounds.dropFirst()).map { ($0, $1) }
    }

    /// The input of the largest compaction of one table that cannot be split. Its output needs up to as much free space.
    ///
    /// Level 0 is merged with the base level as a whole. Any other file is merged with those that it overlaps one level down.
    func largestMergeBytes(baseLevel: Int) -> Int {
        let levels = Dictionary(grouping: self, by: \.level).mapValues { files in
            files.sorted { $0.firstKey.lexicographicallyPrecedes($1.firstKey) }
        }
        var largest = (levels[0, default: []] + levels[baseLevel, default: []]).reduce(0) { $0 + $1.byteCount }
        for (level, files) in levels where level > 0 {
            var below = levels[level + 1, default: []][...]
            for file in files {
                below = below.drop { $0.lastKey.lexicographicallyPrecedes(file.firstKey) }
                let overlapped = below.prefix { !file.lastKey.lexicographicallyPrecedes($0.firstKey) }
                largest = Swift.max(largest, overlapped.reduce(file.byteCount) { $0 + $1.byteCount })
            }
        }
        return largest
    }
}
