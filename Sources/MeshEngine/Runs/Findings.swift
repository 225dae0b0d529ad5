/// What a step has found besides its result. A stored format, like `JournalEntry`.
struct Findings: Codable, Sendable {
    var attachments: Attachments?
    var sources: [RunSource]?
    /// Only on its way from a child to its parent's step.
    var isTruncated: Bool?

    private enum CodingKeys: String, CodingKey { case attachments, sources, isTruncated }
}

extension StepEnd {
    /// With what the child of this step has found.
    func inheriting(_ findings: Findings?) -> StepEnd {
        var end = self
        (end.isTruncated, end.findings) = (findings?.isTruncated, findings?.sources.map { Findings(sources: $0) })
        return end
    }
}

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
        (self.source, self.pipeline, self.chunks, self.score) = (source, pipeline, chunks, score)
    }

    /// Each document once, in the order of their first use.
    static func merging(_ sources: [RunSource]) -> [RunSource] {
        var (merged, positions) = ([RunSource](), [[String?]: Int]())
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

extension RunHistory {
    /// With the keys of their steps, in the order in which these began.
    var findings: [(key: String, findings: Findings)] {
        self.steps.values.filter { $0.end?.findings != nil }.sorted { $0.index < $1.index }.compactMap { step in
            step.end?.findings.map { (step.start.key, $0) }
        }
    }

    /// Those of its own steps and of its children.
    var sources: [RunSource] { RunSource.merging(self.findings.flatMap { $0.findings.sources ?? [] }) }

    /// Whether the last of its model calls and children reached a token limit.
    var endsTruncated: Bool {
        let answers = self.steps.values.filter { ["model", "agent"].contains($0.start.kind) && $0.end?.error == nil }
        return answers.max { $0.index < $1.index }?.end?.isTruncated == true
    }

    func addFindings(to view: inout RunView) {
        view.truncated = self.status == .completed && self.endsTruncated ? true : nil
        let sources = self.sources
        let files = self.files.map { RunFile(name: $0.name, mediaType: $0.mediaType, size: $0.size, step: $1) }
        (view.sources, view.files) = (sources.isEmpty ? nil : sources, files.isEmpty ? nil : files)
    }
}
