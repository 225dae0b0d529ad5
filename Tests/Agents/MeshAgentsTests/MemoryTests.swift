import MeshCore
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshKnowledge

extension VectorIndex {
    fileprivate func nearest(to vector: [Float], scope: String?, limit: Int) async throws -> [Passage] {
        try await self.search(
            SearchQuery(text: ""), vector: vector, among: [PassageFilter(scope: scope)], Ranking(limit: limit))
    }
}

@Suite struct MemoryTests {
    private static func block(_ source: String, _ version: String, first: Int = 0, _ vectors: [[Float]])
        -> VectorIndex.Block
    {
        var batch = VectorBatch(source: source, version: version, first: first, total: 2)
        for vector in vectors { batch.append(version, vector) }
        return VectorIndex.Block(batch)
    }

    @Test("a search finds what sorting all products finds", arguments: [3, 16, 37])
    func exactSearch(dimension: Int) async throws {
        var random = RandomSource(seed: UInt64(dimension))
        let vectors = (0...200).map { _ in
            (0..<dimension).map { _ in Float(Int.random(in: -999...999, using: &random)) }
        }
        var index = VectorIndex(generation: "")
        index.apply(Self.block("a", "1", Array(vectors[..<200])))
        let products = vectors[..<200].map { Double(zip($0, vectors[200]).map { Int($0) * Int($1) }.reduce(0, +)) }
        let expected = products.indices.sorted { products[$0] > products[$1] }.prefix(10)
        #expect(try await index.nearest(to: vectors[200], scope: nil, limit: 10).map(\.chunk) == Array(expected))
        #expect(try await index.nearest(to: vectors[200], scope: "other", limit: 10).isEmpty)
    }

    @Test("a new version replaces a document, and repeats and replaced entries become garbage")
    func versions() async throws {
        var index = VectorIndex(generation: "")
        for _ in 0..<2 { index.apply(Self.block("a", "1", [[1, 0]])) }
        #expect(!index.contains("a", version: "1") && index.garbage == [1])
        index.apply(Self.block("a", "1", first: 1, [[0, 1]]))
        #expect(index.contains("a", version: "1"))
        index.apply(nil)
        index.apply(Self.block("a", "2", [[1, 0]]))
        #expect(try await index.nearest(to: [0, 1], scope: nil, limit: 9).map(\.content) == ["2"])
        #expect(index.garbage == [1, 0, 2])
        index.apply(VectorIndex.Block(VectorBatch(source: "a")))
        #expect(index.bytes == 0 && index.dimension == nil && index.count == 6)
    }

    @Test("chunks keep every word, and stay within their size", arguments: 0..<20 as Range<UInt64>)
    func chunks(seed: UInt64) {
        var random = RandomSource(seed: seed)
        let words = (0..<300).map { "é\($0)" }
        let text = words.map { $0 + ([" ", " ", "\n", "\n\n"].randomElement(using: &random) ?? "") }.joined()
        var chunker = Chunker(size: .random(in: 16...200, using: &random))
        chunker.overlap = .random(in: 0...chunker.size / 2, using: &random)
        let chunks = chunker.chunks(of: text)
        var seen: Set<String> = []
        #expect(chunks.allSatisfy { $0.unicodeScalars.count <= chunker.size })
        #expect(
            chunks.flatMap { $0.split(whereSeparator: \.isWhitespace).map(String.init) }.filter {
                words.contains($0) && seen.insert($0).inserted
            }.count == words.count)
    }

    @Test("a chunk ends at a paragraph if it can, and anywhere if it must")
    func boundaries() {
        #expect(Chunker(size: 20).chunks(of: "one two three\n\nfour five six") == ["one two three", "four five six"])
        #expect(Chunker(size: 16).chunks(of: String(repeating: "x", count: 40)).map(\.count) == [16, 16, 8])
        #expect(Chunker(size: 16).chunks(of: " \n ").isEmpty)
    }
}
