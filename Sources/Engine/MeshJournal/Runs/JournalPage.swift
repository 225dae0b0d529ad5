package import MeshCore
internal import MeshRuns
internal import MeshStore

/// The steps of a run that begin in one stretch of its journal. The last page also takes what would not fill another.
package struct JournalPage: Sendable {
    /// About 500 steps.
    private static let entries = 1_000
    /// The input and the first attempt.
    private static let head = 2
    /// The end, and usually the step whose text is the output.
    private static let tail = 32

    /// From 1.
    package let number: Int
    package let count: Int
    package private(set) var range: Range<Int>

    /// Nil asks for the last page.
    package init(_ number: Int?, of record: RunRecord) throws(MeshError) {
        self.count = max(1, (record.journal.count - Self.head) / Self.entries)
        self.number = number ?? self.count
        guard 1...self.count ~= self.number else {
            throw MeshError(
                .invalidArgument, "the run has no page \(self.number)", hint: "its last page is \(self.count)")
        }
        let start = self.number == 1 ? 0 : Self.head + (self.number - 1) * Self.entries
        self.range = start..<(self.number == self.count ? .max : Self.head + self.number * Self.entries)
    }

    /// The rest of the page that has the entry with this index.
    package init(from index: Int, of record: RunRecord) throws(MeshError) {
        let last = try Self(nil, of: record).number
        try self.init(min(last, max(0, index - Self.head) / Self.entries + 1), of: record)
        self.range = min(index, self.range.upperBound)..<self.range.upperBound
    }

    /// Where the next page begins, as a cursor of steps.
    package var next: String? { self.number < self.count ? String(self.range.upperBound) : nil }

    /// Decides which entries a reader of the page can skip.
    package struct Scan {
        private let range: Range<Int>
        private let count: Int
        /// The steps that have no end in the journal.
        private let unfinished: Set<String>
        /// The steps of the page whose ends are still to come.
        private var open: Set<String> = []

        /// Nil if all entries are needed.
        package init?(of page: JournalPage, _ record: RunRecord) {
            guard page.count > 1, let summary = record.summary, summary.needsWholeJournal == nil else { return nil }
            self.range = page.range
            self.count = record.journal.count
            self.unfinished = Set(record.open.map { ($0.claim?.steps ?? []) + $0.waits.byKey.keys } ?? [])
        }

        /// The index of the next entry that is needed, unless that is the one after this.
        package mutating func skip(after entry: JournalEntry, at index: Int) -> Int? {
            switch entry {
            case .began(let start) where self.range.contains(index) && !self.unfinished.contains(start.key):
                self.open.insert(start.key)
            case .began(let start): self.open.remove(start.key)
            case .ended(let end): self.open.remove(end.key)
            default: break
            }
            let next = index + 1
            let tail = self.count - JournalPage.tail
            if next >= JournalPage.head, next < self.range.lowerBound { return min(self.range.lowerBound, self.count) }
            return next >= self.range.upperBound && self.open.isEmpty && next < tail ? tail : nil
        }
    }
}
