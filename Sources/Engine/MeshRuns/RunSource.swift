/// A document that a run has retrieved from a RAG pipeline, or has read with `read_file`. A stored format.
public struct RunSource: Codable, Sendable {
    public var source: String
    /// These three are nil for a file.
    public var pipeline: String?
    /// The positions of the passages.
    public var chunks: [Int]?
    /// That of the best passage.
    public var score: Double?

    private enum CodingKeys: String, CodingKey { case source, pipeline, chunks, score }

    package init(_ source: String, pipeline: String? = nil, chunks: [Int]? = nil, score: Double? = nil) {
        self.source = source
        self.pipeline = pipeline
        self.chunks = chunks
        self.score = score
    }

    /// Each document once, in the order of their first use.
    package static func merging(_ sources: [RunSource]) -> [RunSource] {
        var merged = [RunSource]()
        var positions = [[String?]: Int]()
        for source in sources {
            guard let index = positions[[source.pipeline, source.source]] else {
                positions[[source.pipeline, source.source]] = merged.count
                merged.append(source)
                continue
            }
            let known = merged[index]
            merged[index].chunks = known.chunks.map { Set($0 + (source.chunks ?? [])).sorted() }
            merged[index].score = known.score.map { max($0, source.score ?? $0) }
        }
        return merged
    }
}
