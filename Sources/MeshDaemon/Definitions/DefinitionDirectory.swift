internal import FoundationEssentials
internal import Glibc
package import MeshAPI
internal import MeshAgents
internal import MeshAstromesh
package import MeshCore
internal import MeshDocuments
package import MeshPlacement
internal import MeshRuntime

/// Finds the definition files below a directory: `*.yaml`, `*.yml` and `*.json`, depth first and sorted by name.
///
/// It skips hidden entries, editors' files, installed packages, and files without a definition. Symbolic links are
/// followed, because Kubernetes mounts a ConfigMap as links.
package struct DefinitionDirectory {
    static let extensions = [".yaml", ".yml", ".json"]
    private static let entriesMax = 20_000
    /// Far above a definition's limit, so that a large lock or data file is passed over without a word.
    private static let searchedBytesMax = 16 << 20

    private let root: String
    private let includes: (String) -> Bool
    private var files: [DefinitionFiles.File] = []
    /// Device and inode of what was read, so that links cause neither cycles nor duplicates.
    private var visited: Set<[UInt]> = []
    private var skipped: [String] = []
    private var entryCount = 0
    private var byteCount = 0

    package static func exists(at path: String) -> Bool { status(of: path)?.type == S_IFDIR }

    /// - Parameter includes: whether to read the file or the directory at a path.
    package static func read(_ path: String, where includes: @escaping (String) -> Bool = { _ in true }) throws
        -> DefinitionFiles
    {
        var directory = DefinitionDirectory(root: path, includes: includes)
        if let status = status(of: path) { directory.visited.insert(status.identity) }
        try directory.walk(path)
        var files = DefinitionFiles(directory.files)
        files.skipped = directory.skipped
        return files
    }

    private mutating func walk(_ directory: String) throws {
        guard unsafe access(directory, R_OK | X_OK) == 0 else { throw fileFailure("read the directory", directory) }
        let prefix = directory == "." ? "" : directory + (directory.hasSuffix("/") ? "" : "/")
        let names = try FileManager.default.contentsOfDirectory(atPath: directory).sorted()
            .filter { self.includes(prefix + $0) }
        self.entryCount += names.count
        guard self.entryCount <= Self.entriesMax else {
            throw MeshError(
                .tooLarge, "\(self.root) has more than \(Self.entriesMax) files and directories",
                hint: "keep the definitions in a directory of their own")
        }
        for name in names where !name.hasPrefix(".") && !name.hasPrefix("#") {
            let path = prefix + name
            guard let status = status(of: path) else { continue }
            if status.type == S_IFDIR {
                let holdsPackages =
                    name == "node_modules" || FileManager.default.fileExists(atPath: path + "/pyvenv.cfg")
                if !holdsPackages, self.visited.insert(status.identity).inserted { try self.walk(path) }
            } else if status.type == S_IFREG, Self.extensions.contains(where: name.hasSuffix) {
                if self.visited.insert(status.identity).inserted { try self.add(path, size: status.size) }
            }
        }
    }

    private mutating func add(_ path: String, size: Int) throws {
        guard size <= Self.searchedBytesMax else {
            return self.skipped.append("\(path) is not read: it is too large for a definition")
        }
        guard let bytes = try FileIO.read(path, limit: max(size, DocumentParser.bytesMax)),
            DefinitionText.mayBeDefinition(bytes) || path.hasSuffix("channels.yaml")
        else { return }
        let text = (try? DefinitionFiles.File(name: path, bytes: bytes).text) ?? String(decoding: bytes, as: UTF8.self)
        if let reason = AstromeshFiles.reasonToSkip(text, named: path) {
            return self.skipped.append("\(path) is left out: \(reason)")
        }
        guard DefinitionText.isDefinition(text) else { return }
        self.byteCount += size
        guard self.byteCount <= DocumentParser.bytesMax else {
            throw MeshError(
                .tooLarge,
                "\(path): with this file, \(self.root) has more than \(DocumentParser.bytesMax) bytes to apply",
                hint: "apply the directory in parts")
        }
        self.files.append(try DefinitionFiles.File(name: path, bytes: bytes))
    }
}

private func status(of path: String) -> (type: mode_t, identity: [UInt], size: Int)? {
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { return nil }  // both pointers last for the call
    return (status.st_mode & S_IFMT, [UInt(status.st_dev), UInt(status.st_ino)], Int(status.st_size))
}

extension DefinitionFiles {
    /// Reads the definitions without a node. An error names file, line and column.
    package func read() throws(MeshError) -> [ActorDefinition] {
        try AgentDefinitions.read(self, kinds: MeshDefinitions.readers(zones: nil))
    }
}
