/// The lines of a file's body; see `TextFormat`.
struct SavedLines: Sequence, IteratorProtocol {
    struct Line {
        /// Without the line end. Its indices are those of the body.
        let bytes: ArraySlice<UInt8>
        /// Empty at the end of a file that has no final line end.
        let end: ArraySlice<UInt8>
    }

    private let body: [UInt8]
    private let endsLinesWithReturns: Bool
    private var start = 0

    init(body: [UInt8], endsLinesWithReturns: Bool) {
        self.body = body
        self.endsLinesWithReturns = endsLinesWithReturns
    }

    mutating func next() -> Line? {
        guard self.start < self.body.count else { return nil }
        var index = self.start
        while index < self.body.count, self.lengthOfEnd(at: index) == 0 { index += 1 }
        let bytes = self.body[self.start..<index]
        self.start = index + (index < self.body.count ? self.lengthOfEnd(at: index) : 0)
        return Line(bytes: bytes, end: self.body[index..<self.start])
    }

    private func lengthOfEnd(at index: Int) -> Int {
        switch self.body[index] {
        case 0x0A: 1
        case 0x0D where index + 1 < self.body.count && self.body[index + 1] == 0x0A: 2
        case 0x0D where self.endsLinesWithReturns: 1
        default: 0
        }
    }
}
