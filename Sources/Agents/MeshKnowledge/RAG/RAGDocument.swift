package import MeshAPI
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

    /// Begins the source of a document that was given none.
    package static let unnamedPrefix = "doc-"

    /// The words of a source that say what its document is about: the file's name and two directories, without its extension.
    package static func name(of source: String) -> String {
        let rest = source.dropFirst(self.unnamedPrefix.count)
        if source.hasPrefix(self.unnamedPrefix), rest.count == 16, rest.allSatisfy(\.isHexDigit) { return "" }
        var parts = source.split { $0 == "/" || $0 == "\\" }.suffix(3)
        if DocumentFormat(name: source) != nil, let file = parts.last, let dot = file.lastIndex(of: ".") {
            parts[parts.endIndex - 1] = file[..<dot]
        }
        return String(parts.joined(separator: " ").suffix(200))
    }

    public var source: String
    /// The file that it was made from, as an absolute path without links.
    @Nullable public var path: String?
    /// Nil in an external store.
    @Nullable public var chunks: Int?
    /// Nil if it has none.
    package var metadata: [String: JSONValue]?

    public init(source: String, path: String?, chunks: Int?) {
        self.source = source
        self.path = path
        self.chunks = chunks
    }

    /// From all that is stored with its first passage.
    package init(source: String, stored: [String: JSONValue], chunks: Int?) {
        self.init(source: source, path: stored[Self.pathKey]?.string, chunks: chunks)
        let given = stored.filter {
            !$0.key.hasPrefix("meshnode_") && !["source", "chunk", "content"].contains($0.key)
        }
        self.metadata = given.isEmpty ? nil : given
    }
}
