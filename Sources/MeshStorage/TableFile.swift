/// One of RocksDB's sorted files.
struct TableFile {
    var level: Int
    var byteCount: Int
    var firstKey: [UInt8]
    var lastKey: [UInt8]
}

extension [TableFile] {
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
