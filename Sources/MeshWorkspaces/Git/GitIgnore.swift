/// Tells which paths of a tree git would ignore, without running git.
///
/// It obeys `.gitignore` files and `.git/info/exclude`, also in a tree that is no repository. A nested repository has only its
/// own rules, unless the outer one ignores all of it. Git's settings, such as `core.excludesFile`, are not read.
///
/// A path that an index names is never ignored. Neither is one for which an index or a file of patterns cannot be read.
/// Files are read when they are first needed, so use one instance for all paths of a tree.
///
///     let git = GitIgnore(of: manifest, reading: reader)
///     if try await git.ignores(path) { continue }
package final class GitIgnore {
    /// What a tree has at a path.
    package enum Item {
        case missing, directory, link, tooLarge
        case file([UInt8])
    }

    /// The path is relative to the top of the tree. If it comes from a `.git` file, it may be absolute or have `..`.
    package typealias Reader = (_ path: String, _ bytesMax: Int) async throws -> Item

    /// What decides about the entries of one directory.
    private struct Scope {
        /// Later ones take precedence. `depth` is the number of names in the path of their directory.
        var files: [(depth: Int, patterns: [IgnorePattern])] = []
        /// The outermost first.
        var repositories: [(top: WorkPath?, data: GitDirectory)] = []
        /// A pattern matches this directory or one above it, which no later pattern can undo.
        var isExcluded = false
        var isUnreadable = false

        func excludes(_ path: WorkPath, isDirectory: Bool) -> Bool {
            guard !self.isExcluded, !self.isUnreadable, !self.files.isEmpty else { return self.isExcluded }
            let names = path.text.utf8.split(separator: UInt8(ascii: "/")).map { Array($0) }
            for (depth, patterns) in self.files.reversed() {
                let last = patterns.last { $0.matches(names[depth...], isDirectory: isDirectory) }
                if let last { return !last.isNegated }
            }
            return false
        }
    }

    /// For one path, which may be compared with each of them.
    private static let patternsMax = 5_000

    private let read: Reader
    private var scopes: [WorkPath?: Scope] = [:]
    /// By the tops of their repositories. The value is nil if the index cannot be read.
    private var indexes: [WorkPath?: GitIndex?] = [:]
    /// What may still be read, in the whole tree.
    private var bytesLeft = (patterns: 1 << 20, indexes: 32 << 20)

    package init(reading read: @escaping Reader) { self.read = read }

    /// The path need not exist. A directory is ignored only if all that could be below it is.
    ///
    /// It is also true of `.git` and of the saved output of commands.
    package func ignores(_ path: WorkPath, isDirectory: Bool = false) async throws -> Bool {
        try Task.checkCancellation()
        guard !path.isOfGit, !path.isSavedOutput else { return true }
        let scope = try await self.scope(of: path.parent)
        guard scope.excludes(path, isDirectory: isDirectory) else { return false }
        return try await !self.mayBeTracked(path, in: scope)
    }

    private func mayBeTracked(_ path: WorkPath, in scope: Scope) async throws -> Bool {
        for (top, data) in scope.repositories {
            if self.indexes[top] == nil {
                let index = try await data.index(bytesMax: self.bytesLeft.indexes, reading: self.read)
                self.bytesLeft.indexes -= index?.size ?? 0
                self.indexes[top] = .some(index)
            }
            guard let index = self.indexes[top] ?? nil else { return true }
            if let relative = path.relative(to: top), index.names(relative) { return true }
        }
        return false
    }

    private func scope(of directory: WorkPath?) async throws -> Scope {
        if let known = self.scopes[directory] { return known }
        var scope = Scope()
        var isEntered = true
        if let directory {
            scope = try await self.scope(of: directory.parent)
            scope.isExcluded = scope.excludes(directory, isDirectory: true)
            if scope.isExcluded { isEntered = try await self.mayBeTracked(directory, in: scope) }
        }
        if isEntered { try await self.addRules(of: directory, to: &scope) }
        self.scopes[directory] = scope
        return scope
    }

    private func addRules(of directory: WorkPath?, to scope: inout Scope) async throws {
        let prefix = directory.map { $0.text + "/" } ?? ""
        var files = [prefix + ".gitignore"]
        if let data = try await GitDirectory(ofWorkTree: prefix, reading: self.read) {
            scope = Scope(repositories: scope.repositories + [(directory, data)])
            files = try await data.excludeFiles(reading: self.read) + files
        }
        guard !scope.isExcluded else { return }
        for file in files {
            switch try await self.read(file, self.bytesLeft.patterns) {
            case .missing, .directory, .link: break
            case .tooLarge: scope.isUnreadable = true
            case .file(let bytes):
                self.bytesLeft.patterns -= bytes.count
                scope.files.append((directory?.text.names.count ?? 0, IgnorePattern.all(in: bytes)))
                if scope.files.reduce(0, { $0 + $1.patterns.count }) > Self.patternsMax { scope.isUnreadable = true }
            }
        }
    }
}
