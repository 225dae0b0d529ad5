internal import FoundationEssentials
internal import MeshAPI

/// A stored text that a search has found.
public struct Passage: Codable, Sendable {
    public var content: String
    /// The cosine of its vector and the query's.
    public var score: Double
    /// The document, or the run, that it comes from.
    public var source: String
    /// Its position there, from 0.
    public var chunk: Int
    var metadata: [String: JSONValue]
}

/// An entry of a collection's log: consecutive passages of one version of a document. This is a stored format.
struct VectorBatch: Codable, Sendable {
    var source: String
    /// A batch with another version replaces the document.
    var version = ""
    /// The embedding model. Nil from earlier releases.
    var model: String?
    var scope: String?
    var metadata: [String: JSONValue] = [:]
    /// The position of the first text, and the number of the document's passages. With none, it is deleted.
    var first = 0
    var total = 0
    var texts: [String] = []
    /// Vectors of length 1, as little-endian 32-bit floats.
    var vectors = Data()

    var dimension: Int { self.vectors.count / 4 / max(1, self.texts.count) }

    mutating func append(_ text: String, _ vector: [Float]) {
        var bytes = [UInt8](repeating: 0, count: 4 * vector.count)
        for index in bytes.indices {
            bytes[index] = UInt8(truncatingIfNeeded: vector[index / 4].bitPattern >> (index % 4 * 8))
        }
        self.texts.append(text)
        self.vectors.append(contentsOf: bytes)
    }
}

/// A collection as one node has read it from the log. A search compares the query with every vector, so it is exact.
struct VectorIndex: Sendable {
    typealias Lanes = SIMD16<Float>

    /// A batch that is ready to be searched.
    struct Block: Sendable {
        /// Without its vectors.
        var batch: VectorBatch
        /// Each vector is padded with zeros to whole lanes.
        var rows: [Lanes]
        var dimension: Int
        var bytes: Int
        /// In the log.
        var index = 0

        init(_ batch: VectorBatch) {
            let (bytes, dimension) = ([UInt8](batch.vectors), batch.dimension)
            let width = (dimension + 15) / 16
            var rows = [Lanes](repeating: .zero, count: width * batch.texts.count)
            for index in 0..<dimension * batch.texts.count {
                let (row, column) = index.quotientAndRemainder(dividingBy: dimension)
                let low = UInt32(bytes[4 * index]) | UInt32(bytes[4 * index + 1]) << 8
                let high = UInt32(bytes[4 * index + 2]) | UInt32(bytes[4 * index + 3]) << 8
                rows[row * width + column / 16][column % 16] = Float(bitPattern: low | high << 16)
            }
            (self.batch, self.rows, self.dimension) = (batch, rows, dimension)
            self.bytes = batch.texts.reduce(bytes.count + 256) { $0 + $1.utf8.count }
            self.batch.vectors = Data()
        }
    }

    var generation = ""
    /// How many entries of the log have been applied.
    private(set) var count = 0
    private(set) var bytes = 0
    /// Entries that were replaced or repeated, and can be erased from the log.
    var garbage: [Int] = []
    private var documents: [String: [Block]] = [:]

    init(generation: String) { self.generation = generation }

    var dimension: Int? { self.documents.first?.value.first?.dimension }

    /// The first batch of each document.
    var heads: [VectorBatch] { self.documents.values.compactMap(\.first?.batch) }

    func contains(_ source: String) -> Bool { self.documents[source] != nil }

    /// An embedding model other than this one that has made some of the vectors.
    func model(otherThan model: String) -> String? {
        self.documents.values.lazy.compactMap { $0.first?.batch.model }.first { $0 != model }
    }

    /// Whether all passages of this version are there.
    func contains(_ source: String, version: String) -> Bool {
        guard let blocks = self.documents[source], let batch = blocks.first?.batch else { return false }
        return batch.version == version && blocks.reduce(0) { $0 + $1.batch.texts.count } == batch.total
    }

    /// Applies the next entry of the log; nil for one that was erased.
    mutating func apply(_ block: Block?) {
        defer { self.count += 1 }
        guard var block else { return }
        block.index = self.count
        var blocks = self.documents.removeValue(forKey: block.batch.source) ?? []
        if blocks.first?.batch.version != block.batch.version {
            self.garbage += blocks.map(\.index)
            self.bytes -= blocks.reduce(0) { $0 + $1.bytes }
            blocks = []
        }
        if blocks.contains(where: { $0.batch.first == block.batch.first }) {
            self.garbage.append(block.index)
        } else if !block.batch.texts.isEmpty {
            blocks.append(block)
            self.bytes += block.bytes
        }
        if !blocks.isEmpty { self.documents[block.batch.source] = blocks }
    }

    /// The best first. A nil scope matches all.
    func nearest(to vector: [Float], scope: String?, limit: Int) -> [Passage] {
        self.nearest(to: vector, among: [PassageFilter(scope: scope)], limit: limit)
    }

    func nearest(to vector: [Float], among filters: [PassageFilter], limit: Int) -> [Passage] {
        var query = [Lanes](repeating: .zero, count: (vector.count + 15) / 16)
        for (index, value) in vector.enumerated() { query[index / 16][index % 16] = value }
        var (best, floor) = ([Passage](), -Float.infinity)
        for blocks in self.documents.values {
            for block in blocks
            where block.dimension == vector.count && filters.contains(where: { $0.matches(block.batch) }) {
                let (rows, width) = (block.rows, query.count)
                for row in 0..<block.batch.texts.count {
                    var sum = Lanes.zero
                    for lane in 0..<width { sum += rows[row &* width &+ lane] * query[lane] }
                    let score = sum.sum()
                    guard score > floor else { continue }
                    let passage = Passage(
                        content: block.batch.texts[row], score: Double(score), source: block.batch.source,
                        chunk: block.batch.first + row, metadata: block.batch.metadata)
                    best.insert(passage, at: best.firstIndex { $0.score < passage.score } ?? best.count)
                    if best.count > limit { floor = Float(best.removeLast().score) }
                }
            }
        }
        return best
    }
}
