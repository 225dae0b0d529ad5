/// Reads a stored text file in blocks of whole lines, so that a large one is never in memory at once.
package struct TextReader {
    /// A smaller file is one block.
    package static let blockBytes = 8 << 20

    private let reader: PackReader
    private var pieces: ArraySlice<Piece>
    private var splitter: TextSplitter
    private var number = 1
    private let marginBytes: Int
    private var behind: [UInt8] = []
    private var ahead: [TextBlock] = []

    package init(_ entry: FileEntry, in format: TextFormat, from reader: PackReader, marginBytes: Int = 0) {
        self.marginBytes = marginBytes
        self.reader = reader
        self.pieces = (entry.pieces ?? [])[...]
        self.splitter = TextSplitter(format, blockBytes: Self.blockBytes, lineBytesMax: .max)
    }

    /// Nil at the end of the file.
    package mutating func next() async throws -> TextBlock? {
        while self.ahead.isEmpty || self.ahead.dropFirst().reduce(0, { $0 + $1.bytes.count }) < self.marginBytes,
            let block = try await self.read()
        {
            self.ahead.append(block)
        }
        guard !self.ahead.isEmpty else { return nil }
        var block = self.ahead.removeFirst()
        block.margins = (self.behind, self.ahead.flatMap { $0.bytes.prefix(self.marginBytes) })
        self.behind = Array((self.behind + block.bytes.suffix(self.marginBytes)).suffix(self.marginBytes))
        return block
    }

    private mutating func read() async throws -> TextBlock? {
        while let piece = self.pieces.popFirst() {
            try Task.checkCancellation()
            let bytes = try await self.reader.read(piece)
            guard let body = self.splitter.add(bytes, isAtEnd: self.pieces.isEmpty) else { continue }
            let block = TextBlock(body: body, in: self.splitter.format, firstNumber: self.number)
            self.number = block.numbers.upperBound
            return block
        }
        return nil
    }
}

/// Turns the parts of a file into parts of its body that end with a line.
struct TextSplitter {
    let format: TextFormat
    private let blockBytes: Int
    /// A longer line is cut.
    private let lineBytesMax: Int
    private var markBytesLeft: Int
    private var undecoded: [UInt8] = []
    private var body: [UInt8] = []
    /// This much of `body` is known to have no line end.
    private var searched = 0

    init(_ format: TextFormat, blockBytes: Int, lineBytesMax: Int) {
        self.format = format
        self.blockBytes = blockBytes
        self.lineBytesMax = lineBytesMax
        self.markBytesLeft = format.mark.count
    }

    /// Nil until it has enough for a block.
    mutating func add(_ bytes: [UInt8], isAtEnd: Bool) -> [UInt8]? {
        self.undecoded += bytes.dropFirst(self.markBytesLeft)
        self.markBytesLeft = max(0, self.markBytesLeft - bytes.count)
        self.body += self.format.takeBody(from: &self.undecoded)
        guard !isAtEnd else { return exchange(&self.body, with: []) }
        guard self.body.count > self.blockBytes, let end = self.endOfBlock() else { return nil }
        let block = Array(self.body[..<end])
        self.body.removeFirst(end)
        self.searched = 0
        return block
    }

    private mutating func endOfBlock() -> Int? {
        // A final carriage return may be half of a line end.
        let rest = self.body[self.searched...].dropLast(self.body.last == 0x0D ? 1 : 0)
        let endsWithReturns = self.format.endsLinesWithReturns
        if let last = rest.lastIndex(where: { $0 == 0x0A || endsWithReturns && $0 == 0x0D }) { return last + 1 }
        self.searched = rest.endIndex
        guard self.body.count > self.lineBytesMax else { return nil }
        return self.body.suffix(4).lastIndex { !UTF8.isContinuation($0) } ?? self.body.count
    }
}
