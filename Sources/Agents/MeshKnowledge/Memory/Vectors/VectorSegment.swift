/// Blocks that are searched together. They share one word index, so that small documents cost little more than large ones.
struct VectorSegment: Sendable {
    /// The search after a change indexes about this many passages again.
    private static let capacity = 256

    private var blocks: [VectorIndex.Block] = []
    /// The number of its passages.
    private(set) var count = 0
    private(set) var words = WordIndex([])

    var hasRoom: Bool { self.count < Self.capacity }

    mutating func add(_ block: VectorIndex.Block) {
        self.blocks.append(block)
        self.count += block.count
        self.words = WordIndex(self.blocks.map { ($0.batch.source, $0.batch.texts) })
    }

    mutating func remove(_ block: VectorIndex.Block) {
        self.blocks.removeAll { $0.index == block.index }
        self.count -= block.count
        self.words = WordIndex(self.blocks.map { ($0.batch.source, $0.batch.texts) })
    }

    /// One for each passage. It is NaN for those that match no filter.
    func cosines(of query: [VectorIndex.Lanes], dimension: Int, among filters: [PassageFilter]) -> [Float] {
        var cosines = [Float](repeating: .nan, count: self.count)
        var first = 0
        let takesAll = filters.contains { $0.scope == nil && $0.metadata.isEmpty }
        for index in self.blocks.indices {
            let rows = self.blocks[index].rows
            let width = query.count
            defer { first += self.blocks[index].count }
            guard self.blocks[index].dimension == dimension,
                takesAll || filters.contains(where: { $0.matches(self.blocks[index].batch) })
            else { continue }
            for row in 0..<self.blocks[index].count {
                var sum = VectorIndex.Lanes.zero
                for lane in 0..<width { sum += rows[row &* width &+ lane] * query[lane] }
                cosines[first + row] = sum.sum()
            }
        }
        return cosines
    }

    func passage(at position: Int, score: Float) -> Passage {
        var index = 0
        var row = position
        while row >= self.blocks[index].count {
            row -= self.blocks[index].count
            index += 1
        }
        let batch = self.blocks[index].batch
        return Passage(
            content: batch.texts[row], score: Double(score), source: batch.source, chunk: batch.first + row,
            metadata: batch.metadata)
    }
}
