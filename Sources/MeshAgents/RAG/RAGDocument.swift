public import MeshRuns

/// A document of a RAG pipeline.
public struct RAGDocument: Codable, Sendable {
    public struct Page: Codable, Sendable {
        public var documents: [RAGDocument]
        /// The value of `after` for the following documents; nil if these are the last.
        @Nullable public var next: String?
    }

    /// The key of `path` in the metadata of its passages.
    static let pathKey = "meshnode_path"

    public var source: String
    /// The file that it was made from, as an absolute path without links.
    @Nullable public var path: String?
    /// Nil in an external store.
    @Nullable public var chunks: Int?

    public init(source: String, path: String?, chunks: Int?) {
        self.source = source
        self.path = path
        self.chunks = chunks
    }
}
