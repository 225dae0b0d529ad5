internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshKnowledge

/// Relates the files of this machine to the documents of a pipeline.
///
/// A file's identity is its absolute path without links. Its source, which people and models see, is the path as it was
/// first given. A document without a path was stored without one, as over HTTP, and its source is read as one.
struct DocumentPaths {
    /// Where a file's passages go.
    struct Target {
        var source: String
        /// What happens to other documents, or why the source is not the given path.
        var note: String?
        /// The sources of further documents of the same file.
        var duplicates: [String] = []
    }

    private var bySource: [String: RAGDocument] = [:]
    private var byPath: [String: [String]] = [:]

    init(_ documents: [RAGDocument]) { for document in documents { self.add(document) } }

    mutating func add(_ document: RAGDocument) {
        self.remove(document.source)
        self.bySource[document.source] = document
        self.byPath[Self.path(of: document), default: []].append(document.source)
    }

    mutating func remove(_ source: String) {
        guard let old = self.bySource.removeValue(forKey: source) else { return }
        self.byPath[Self.path(of: old)]?.removeAll { $0 == source }
    }

    /// - Parameter assumesMoves: a document with this source whose file is not here is replaced, and not kept beside it.
    func target(of given: String, assumesMoves: Bool) -> Target {
        let path = Self.identity(of: given)
        let known = self.byPath[path] ?? []
        if let source = known.first(where: { self.bySource[$0]?.path != nil }) ?? known.first(where: { $0 == given })
            ?? known.first
        {
            let others = known.filter { $0 != source }
            let replaced = known.filter { self.bySource[$0]?.path == nil || $0 != source }
            let note = replaced.isEmpty ? nil : "replaces the document \(replaced.joined(separator: " and "))"
            return Target(source: source, note: note, duplicates: others)
        }
        guard let other = self.bySource[given].map(Self.path) else { return Target(source: given) }
        if given.hasPrefix("/") || assumesMoves && Self.isGone(other) {
            return Target(source: given, note: "replaces the document of \(other)")
        }
        // A file that has moved cannot be told from one of another machine.
        let advice =
            Self.isGone(other) ? "; if that file has moved here, remove its document with 'meshnode rag remove'" : ""
        return Target(source: path, note: "stored as \(path), since \(given) is the source of \(other)" + advice)
    }

    func metadata(of source: String) -> [String: JSONValue]? { self.bySource[source]?.metadata }

    func hasDocument(of file: String) -> Bool { self.byPath[Self.identity(of: file)]?.isEmpty == false }

    /// The documents of a file, or the one with this source.
    func documents(named given: String) -> [RAGDocument] {
        Set((self.byPath[Self.identity(of: given)] ?? []) + [given]).sorted().compactMap { self.bySource[$0] }
    }

    func documents(below directory: String) -> [RAGDocument] {
        let root = Self.identity(of: directory)
        let prefix = root == "/" ? root : root + "/"
        // Seen from inside the directory, a source such as "faq" would look like one of its files.
        let isInside = (Self.identity(of: ".") + "/").hasPrefix(prefix)
        return self.bySource.values.filter { document in
            // A path that does not exist here may be one of another machine.
            if let path = document.path { return path.hasPrefix(prefix) }
            return (document.source.hasPrefix("/") || !isInside) && Self.identity(of: document.source).hasPrefix(prefix)
        }.sorted { $0.source < $1.source }
    }

    static func path(of document: RAGDocument) -> String { document.path ?? self.identity(of: document.source) }

    /// A file that merely cannot be read is not gone.
    static func isGone(_ path: String) -> Bool {
        // The call copies its string.
        unsafe access(path, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR)
    }

    /// Also of a file that no longer exists.
    static func identity(of path: String) -> String {
        // `realpath` allocates its result, which is copied before it is freed.
        if let resolved = unsafe realpath(path, nil) {
            defer { unsafe free(resolved) }
            return unsafe String(cString: resolved)
        }
        var names = path.split(separator: "/")
        guard let last = names.popLast(), last != "." || !names.isEmpty else { return path }
        let directory = (path.hasPrefix("/") ? "/" : "") + names.joined(separator: "/")
        let parent = self.identity(of: directory.isEmpty ? "." : directory)
        return last == "." ? parent : (parent == "/" ? "" : parent) + "/" + last
    }
}
