internal import MeshCore
internal import Synchronization

/// A sample of the keys that were deleted, from which the dead space in table files is estimated.
///
/// RocksDB counts deletions but not their sizes, and one expired run may be a megabyte or a hundred bytes.
final class Deletions: Sendable {
    struct Sample: Sendable {
        /// Keys, and the first keys of ranges.
        fileprivate var keys: [(family: Family, key: [UInt8])] = []
        /// The number of deletions, sampled or not.
        fileprivate var count = 0
        fileprivate var random = RandomSource(seed: 1)
    }

    private static let keysMax = 1_024

    private let sample = Mutex(Sample())

    /// Reservoir sampling (Vitter 1985, algorithm R).
    func note(_ family: Family, _ key: [UInt8]) {
        self.sample.withLock { sample in
            sample.count += 1
            guard sample.keys.count == Self.keysMax else { return sample.keys.append((family, key)) }
            let place = Int(sample.random.next(upperBound: UInt64(sample.count)))
            if place < Self.keysMax { sample.keys[place] = (family, key) }
        }
    }

    func take() -> Sample { self.sample.withLock { exchange(&$0, with: Sample()) } }
}

extension Deletions.Sample {
    /// Everything from a deleted key to the next live key is dead. A gap that only one sampled key fell into stands for
    /// the gaps that none did.
    func deadBytes(in database: Database) throws(StorageError) -> [Family: Int] {
        var total = [Family: Int]()
        for family in Family.ofGroups {
            var keys = self.keys.filter { $0.family == family }.map(\.key)
                .sorted { $0.lexicographicallyPrecedes($1) }[...]
            guard !keys.isEmpty else { continue }
            let iterator = database.iterator(family)
            while let first = keys.popFirst() {
                iterator.seek(first)
                let live = try iterator.isValid() ? iterator.copyKey() : GroupKeys.record
                let others = keys.prefix { $0.lexicographicallyPrecedes(live) }.count
                keys = keys.dropFirst(others)
                let bytes = database.fileBytes(of: family, from: first, to: live)
                total[family, default: 0] += others == 0 ? bytes * self.count / self.keys.count : bytes
            }
        }
        return total
    }
}
