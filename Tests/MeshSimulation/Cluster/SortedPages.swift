internal import MeshCore

/// Bytes under bytes, in the order of their keys: a B+ tree of two levels.
///
/// Simulated disks are copied every second and sent as snapshots. A copy shares the pages that do not change, and a snapshot is
/// the pages one after the other.
package struct SortedPages: Sendable {
    /// Where a record lies in its page: key and value, each behind a 32-bit length.
    private struct Record: Sendable {
        var start: Int32
        var keyCount: Int32
        var valueCount: Int32

        var key: Range<Int> { Int(self.start + 4)..<Int(self.start + 4 + self.keyCount) }
        var value: Range<Int> { self.key.upperBound + 4..<self.key.upperBound + 4 + Int(self.valueCount) }
        var whole: Range<Int> { Int(self.start)..<self.value.upperBound }
    }

    private struct Page: Sendable {
        var bytes: [UInt8] = []
        var records: [Record] = []

        /// Of a key, or where it would be.
        func place(of key: [UInt8]) -> (place: Int, isFound: Bool) {
            var (low, high) = (0, self.records.count)
            while low < high {
                let middle = (low + high) / 2
                let order = compare(self.bytes, self.records[middle].key, with: key)
                if order == 0 { return (middle, true) }
                if order < 0 { low = middle + 1 } else { high = middle }
            }
            return (low, false)
        }

        mutating func set(_ key: [UInt8], _ value: [UInt8]?) -> [UInt8]? {
            let (place, isFound) = self.place(of: key)
            let start = place < self.records.count ? Int(self.records[place].start) : self.bytes.count
            let old = isFound ? self.records.remove(at: place) : nil
            let before = old.map { Array(self.bytes[$0.value]) }
            var writer = WireWriter(capacity: 8 + key.count + (value?.count ?? 0))
            if let value {
                writer.write(bytes: key)
                writer.write(bytes: value)
            }
            self.bytes.replaceSubrange(old?.whole ?? start..<start, with: writer.bytes)
            self.shift(from: place, by: writer.count - (old?.whole.count ?? 0))
            if let value {
                let record = Record(start: Int32(start), keyCount: Int32(key.count), valueCount: Int32(value.count))
                self.records.insert(record, at: place)
            }
            return before
        }

        /// Gives away its second half.
        mutating func split() -> Page {
            let half = self.records.count / 2
            let start = Int(self.records[half].start)
            var second = Page(bytes: Array(self.bytes[start...]), records: Array(self.records[half...]))
            second.shift(from: 0, by: -start)
            self.bytes.removeSubrange(start...)
            self.records.removeSubrange(half...)
            return second
        }

        private mutating func shift(from first: Int, by count: Int) {
            guard count != 0 else { return }
            var records = self.records.mutableSpan
            for place in first..<records.count { records[place].start += Int32(count) }
        }
    }

    private static var pageBytesMax: Int { 2 << 10 }

    private var pages = [Page()]
    /// The lowest key that belongs in each page.
    private var bounds: [[UInt8]] = [[]]

    package init() {}

    package subscript(key: [UInt8]) -> [UInt8]? {
        let page = self.pages[self.page(of: key)]
        let (place, isFound) = page.place(of: key)
        return isFound ? Array(page.bytes[page.records[place].value]) : nil
    }

    /// Returns what was there. Nil removes the key.
    package mutating func set(_ key: [UInt8], _ value: [UInt8]?) -> [UInt8]? {
        let page = self.page(of: key)
        let before = self.pages[page].set(key, value)
        if self.pages[page].records.isEmpty, page > 0 {
            self.pages.remove(at: page)
            self.bounds.remove(at: page)
        } else if self.pages[page].bytes.count > Self.pageBytesMax, self.pages[page].records.count > 1 {
            let second = self.pages[page].split()
            self.pages.insert(second, at: page + 1)
            self.bounds.insert(Array(second.bytes[second.records[0].key]), at: page + 1)
        }
        return before
    }

    /// Shows keys and their values from `start` on, as long as more are wanted.
    package func scan(from start: [UInt8], _ wantsMore: (ArraySlice<UInt8>, ArraySlice<UInt8>) -> Bool) {
        for page in self.pages[self.page(of: start)...] {
            for record in page.records[page.place(of: start).place...] {
                guard wantsMore(page.bytes[record.key], page.bytes[record.value]) else { return }
            }
        }
    }

    /// All records in order.
    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(self.pages.reduce(0) { $0 + $1.bytes.count })
        for page in self.pages { bytes += page.bytes }
        return bytes
    }

    private func page(of key: [UInt8]) -> Int {
        var (low, high) = (1, self.bounds.count)
        while low < high {
            let middle = (low + high) / 2
            let order = compare(self.bounds[middle], self.bounds[middle].indices, with: key)
            if order <= 0 { low = middle + 1 } else { high = middle }
        }
        return low - 1
    }
}

/// Below zero if that part of the bytes comes before the key, zero if it is the key.
private func compare(_ bytes: [UInt8], _ part: Range<Int>, with key: [UInt8]) -> Int {
    let (left, right, count) = (bytes.raw, key.raw, min(part.count, key.count))
    var same = 0
    // Both loads check their bounds, and any eight bytes are a number.
    while same + 8 <= count,
        unsafe left.unsafeLoadUnaligned(fromByteOffset: part.lowerBound + same, as: UInt64.self)
            == right.unsafeLoadUnaligned(fromByteOffset: same, as: UInt64.self)
    { same += 8 }
    for place in same..<count where bytes[part.lowerBound + place] != key[place] {
        return Int(bytes[part.lowerBound + place]) - Int(key[place])
    }
    return part.count - key.count
}
