/// Where a repository keeps its data: in `.git`, or where that file points, as in a submodule or a linked worktree.
struct GitDirectory {
    private static let pointerBytesMax = 4_096

    /// Nil if the tree does not have that directory.
    private let path: String?

    /// Nil if the directory is not the top of a repository. `prefix` is empty or ends with a slash.
    init?(ofWorkTree prefix: String, reading read: GitIgnore.Reader) async throws {
        switch try await read(prefix + ".git", Self.pointerBytesMax) {
        case .missing: return nil
        case .directory: self.path = prefix + ".git"
        case .link, .tooLarge: self.path = nil
        case .file(let bytes):
            let label = "gitdir: ".utf8
            guard bytes.starts(with: label) else { return nil }
            let target = Self.path(in: bytes.dropFirst(label.count), from: prefix)
            if case .directory = try await read(target, 0) { self.path = target } else { self.path = nil }
        }
    }

    /// The path of `info/exclude`, if there can be one. A linked worktree uses that of its main repository.
    func excludeFiles(reading read: GitIgnore.Reader) async throws -> [String] {
        guard var common = self.path else { return [] }
        if case .file(let bytes) = try await read(common + "/commondir", Self.pointerBytesMax) {
            common = Self.path(in: bytes[...], from: common + "/")
        }
        return [common + "/info/exclude"]
    }

    /// Nil if it cannot be read. A repository to which nothing was added has no such file, and gets an empty index.
    func index(bytesMax: Int, reading read: GitIgnore.Reader) async throws -> GitIndex? {
        guard let path = self.path else { return nil }
        let item = try await read(path + "/index", bytesMax)
        if case .missing = item { return GitIndex() }
        guard case .file(let bytes) = item, let index = GitIndex(parsing: bytes, bytesMax: bytesMax) else { return nil }
        guard let name = index.sharedFile else { return index }
        let rest = bytesMax - index.size
        guard case .file(let shared) = try await read(path + "/" + name, rest) else { return nil }
        return GitIndex(parsing: shared, bytesMax: rest)?.adding(index)
    }

    private static func path(in line: ArraySlice<UInt8>, from prefix: String) -> String {
        let text = String(decoding: line.prefix { $0 != 0x0A && $0 != 0x0D }, as: UTF8.self)
        return line.first == UInt8(ascii: "/") ? text : prefix + text
    }
}
