internal import Synchronization

/// The inverted index of one segment. The first search by words builds it from the texts, so it is not stored.
final class WordIndex: Sendable {
    typealias Document = (source: String, texts: [String])

    struct Table {
        /// Sorted. Each has 40 bits of a term's hash, 16 bits for the passage, and 8 for the term's count in it.
        private var postings: [UInt64] = []
        /// The number of terms in each passage.
        private(set) var lengths: [Float] = []

        /// Each passage also has the terms of its document's name.
        fileprivate init(_ documents: [Document]) {
            var occurrences: [UInt64] = []
            let passages = documents.lazy.flatMap { document in
                let name = Terms(RAGDocument.name(of: document.source)).all
                return document.texts.map { name + Terms($0).all }
            }
            for (row, terms) in passages.enumerated() {
                self.lengths.append(Float(terms.count))
                // A segment has too few bytes for more passages than 16 bits can number.
                for term in terms { occurrences.append(Self.key(term.hash) | UInt64(UInt16(clamping: row)) << 8) }
            }
            occurrences.sort()
            self.postings.reserveCapacity(occurrences.count)
            for each in occurrences {
                if let last = self.postings.last, last >> 8 == each >> 8 {
                    self.postings[self.postings.count - 1] = min(last &+ 1, each | 0xFE)
                } else {
                    self.postings.append(each | 1)
                }
            }
        }

        func forEachPassage(with hash: Int, _ body: (_ row: Int, _ count: Float) -> Void) {
            let key = Self.key(hash)
            let count = self.postings.count
            var index = 0
            var end = count
            while index < end, case let middle = (index + end) / 2 {
                if self.postings[middle] < key { index = middle + 1 } else { end = middle }
            }
            while index < count, case let posting = self.postings[index], posting >> 24 == key >> 24 {
                body(Int(posting >> 8 & 0xFFFF), Float(Int(posting & 0xFF)))
                index += 1
            }
        }

        private static func key(_ hash: Int) -> UInt64 { UInt64(truncatingIfNeeded: hash) & ~0xFF_FFFF }
    }

    private let documents: [Document]
    private let built = Mutex<Table?>(nil)

    init(_ documents: [Document]) { self.documents = documents }

    var table: Table {
        self.built.withLock { built in
            if let built { return built }
            let table = Table(self.documents)
            built = table
            return table
        }
    }
}
