internal import FoundationEssentials
package import MeshAPI
internal import MeshServices

/// A stored text that a search has found.
public struct Passage: Codable, Sendable {
    public var content: String
    /// The cosine of its vector and the query's.
    public var score: Double
    /// The document, or the run, that it comes from.
    public var source: String
    /// Its position there, from 0.
    public var chunk: Int
    package var metadata: [String: JSONValue]
}

/// An entry of a collection's log: consecutive passages of one version of a document. This is a stored format.
package struct VectorBatch: Codable, Sendable {
    var source: String
    /// A batch with another version replaces the document.
    var version = ""
    /// The embedding model. A stored batch may not name it.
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
        /// The number of its passages.
        let count: Int
        var dimension: Int
        var bytes: Int
        /// In the log.
        var index = 0
        var segment = 0

        init(_ batch: VectorBatch) {
            let bytes = [UInt8](batch.vectors)
            let dimension = batch.dimension
            let width = (dimension + 15) / 16
            var rows = [Lanes](repeating: .zero, count: width * batch.texts.count)
            for index in 0..<dimension * batch.texts.count {
                let (row, column) = index.quotientAndRemainder(dividingBy: dimension)
                let low = UInt32(bytes[4 * index]) | UInt32(bytes[4 * index + 1]) << 8
                let high = UInt32(bytes[4 * index + 2]) | UInt32(bytes[4 * index + 3]) << 8
                rows[row * width + column / 16][column % 16] = Float(bitPattern: low | high << 16)
            }
            self.batch = batch
            self.rows = rows
            self.dimension = dimension
            self.count = batch.texts.count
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
    private var segments: [VectorSegment] = []
    /// The number of blocks that each embedding model has made.
    private var models: [String: Int] = [:]

    init(generation: String) { self.generation = generation }

    var dimension: Int? { self.documents.first?.value.first?.dimension }

    /// The first batch of each document.
    var heads: [VectorBatch] { self.documents.values.compactMap(\.first?.batch) }

    func contains(_ source: String) -> Bool { self.documents[source] != nil }

    /// An embedding model other than this one that has made some of the vectors.
    func model(otherThan model: String) -> String? {
        self.models.first { $0.key != model && $0.value > 0 }?.key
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
            for old in blocks {
                self.segments[old.segment].remove(old)
                if let model = old.batch.model { self.models[model, default: 0] -= 1 }
            }
            blocks = []
        }
        if blocks.contains(where: { $0.batch.first == block.batch.first }) {
            self.garbage.append(block.index)
        } else if !block.batch.texts.isEmpty {
            block.segment = self.segments.lastIndex(where: \.hasRoom) ?? self.segments.count
            if block.segment == self.segments.count { self.segments.append(VectorSegment()) }
            self.segments[block.segment].add(block)
            if let model = block.batch.model { self.models[model, default: 0] += 1 }
            blocks.append(block)
            self.bytes += block.bytes
        }
        if !blocks.isEmpty { self.documents[block.batch.source] = blocks }
    }

    /// The best first.
    func search(_ query: SearchQuery, vector: [Float], among filters: [PassageFilter], _ ranking: Ranking) async throws
        -> [Passage]
    {
        var padded = [Lanes](repeating: .zero, count: (vector.count + 15) / 16)
        for (index, value) in vector.enumerated() { padded[index / 16][index % 16] = value }
        let segments = self.segments
        let lanes = padded
        @Sendable func scan(_ part: ArraySlice<VectorSegment>) -> [Float] {
            part.flatMap { $0.cosines(of: lanes, dimension: vector.count, among: filters) }
        }
        // Building the word indexes can take seconds.
        async let words =
            ranking.mode == .vectors ? nil : BlockingWork.run { _ in WordMatches(query, in: segments.map(\.words)) }
        // The scan waits for memory, which two cores read faster than one.
        async let rest = scan(segments[(segments.count / 2)...])
        let cosines = await scan(segments[..<(segments.count / 2)]) + rest
        return ranking.best(cosines: cosines, words: try await words).map { position in
            var index = 0
            var row = position
            while row >= segments[index].count {
                row -= segments[index].count
                index += 1
            }
            return segments[index].passage(at: row, score: cosines[position])
        }
    }
}
