internal import MeshAPI
internal import MeshRuns
internal import MeshWorkspaces

/// Finds what a model's path means in a snapshot, as the sandbox would.
struct WorkspacePaths {
    static let mountPoint = "state"
    private static let linksMax = 40

    private let manifest: Manifest

    init(_ manifest: Manifest) { self.manifest = manifest }

    /// Follows links. The path need not exist. Nil is the top directory.
    func resolve(_ given: String) throws(AgentError) -> WorkPath? {
        let outside = AgentError(
            .invalidArguments, "'\(given.prefix(80))' leads outside the workspace",
            hint: "give a path relative to it" + (given.hasPrefix("/tmp/") ? "; only programs can use /tmp" : ""))
        var path = WorkPath?.none
        var rest = [String]()
        var links = 0
        func enter(_ text: String) throws(AgentError) {
            var names = text.names
            if text.utf8.first == UInt8(ascii: "/") {
                guard names.first == Self.mountPoint else { throw outside }
                path = nil
                names = Array(names.dropFirst())
            }
            rest += names.reversed()
        }
        try enter(given)
        while let name = rest.popLast() {
            if let path, self.manifest[path]?.pieces != nil {
                throw AgentError(.invalidArguments, "\(path) is a file, so nothing is below it")
            }
            if name == "." { continue }
            if name == ".." {
                guard let inner = path else { throw outside }
                path = inner.parent
                continue
            }
            guard let next = WorkPath(name)?.below(path) else {
                throw AgentError(.invalidArguments, "the path is too long, or has a control character")
            }
            guard let target = self.manifest[next]?.target else {
                path = next
                continue
            }
            links += 1
            guard links <= Self.linksMax else {
                throw AgentError(.invalidArguments, "\(next) is part of a loop of links")
            }
            try enter(target)
        }
        return path
    }

    /// For a missing one, the error names those that may have been meant.
    func entry(at path: WorkPath) throws(AgentError) -> FileEntry {
        if let entry = self.manifest[path] { return entry }
        func stem(_ path: WorkPath) -> Substring? { path.name.lowercased().split(separator: ".").first }
        let wanted = stem(path)
        let similar = self.manifest.paths { stem($0) == wanted && !$0.isOfGit }.prefix(5)
        throw AgentError(
            .notFound, "the workspace has no \(path)",
            hint: similar.isEmpty
                ? "search without a pattern lists its files" : "it has " + similar.map(\.text).joined(separator: ", "))
    }
}
