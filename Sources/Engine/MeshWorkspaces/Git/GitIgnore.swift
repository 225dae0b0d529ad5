/// Tells which paths of a tree git would ignore, without running git.
///
/// It obeys `.gitignore` files and `.git/info/exclude`, also in a tree that is no repository. A nested repository has only its
/// own rules, unless the outer one ignores all of it. `core.excludesFile` applies only to a `Checkout`.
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

    /// A tree on the user's own disk. Its rules have no limit, and an index that cannot be read names no path.
    package struct Checkout {
        /// A directory that the user has asked for. If git ignores it, only patterns that single out its entries apply.
        let chosen: WorkPath?
        /// The absolute path of the user's own patterns for a work tree, whose prefix is empty or ends with a slash.
        let excludesFile: (_ prefix: String) async -> String

        package init(chosen: WorkPath?, excludesFile: @escaping (String) async -> String) {
            self.chosen = chosen
            self.excludesFile = excludesFile
        }
    }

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
            let names = path.nameBytes
            for (depth, patterns) in self.files.reversed() {
                let last = patterns.last { $0.matches(names[depth...], isDirectory: isDirectory) }
                if let last { return !last.isNegated }
            }
            return false
        }

        /// Undoes the exclusion of a directory, and drops the patterns that match any name in it, such as `*`.
        mutating func reopen(_ directory: WorkPath) {
            let names = directory.nameBytes + [[0]]
            self.isExcluded = false
            self.files = self.files.map { depth, patterns in
                (depth, patterns.filter { $0.isNegated || !$0.matches(names[depth...], isDirectory: true) })
            }
        }
    }

    /// For one path, which may be compared with each of them.
    private static let patternsMax = 5_000

    private let read: Reader
    private let checkout: Checkout?
    private var scopes: [WorkPath?: Scope] = [:]
    /// By the tops of their repositories. The value is nil if the index cannot be read.
    private var indexes: [WorkPath?: GitIndex?] = [:]
    /// What may still be read, in the whole tree.
    private var bytesLeft = (patterns: 1 << 20, indexes: 32 << 20)

    package init(checkout: Checkout? = nil, reading read: @escaping Reader) {
        self.read = read
        self.checkout = checkout
        if checkout != nil { self.bytesLeft = (1 << 30, 1 << 30) }
    }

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
            guard let index = self.indexes[top] ?? nil else {
                if self.checkout == nil { return true }
                continue
            }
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
            let isChosen = self.checkout?.chosen?.isWithin(directory) == true
            if scope.isExcluded, directory == self.checkout?.chosen { scope.reopen(directory) }
            if scope.isExcluded, !isChosen { isEntered = try await self.mayBeTracked(directory, in: scope) }
        }
        if isEntered { try await self.addRules(of: directory, to: &scope) }
        self.scopes[directory] = scope
        return scope
    }

    private func addRules(of directory: WorkPath?, to scope: inout Scope) async throws {
        let prefix = directory.map { $0.text + "/" } ?? ""
        var files = [prefix + ".gitignore"]
        let data = try await GitDirectory(ofWorkTree: prefix, reading: self.read)
        if let data {
            scope = Scope(repositories: scope.repositories + [(directory, data)])
            files = try await data.excludeFiles(reading: self.read) + files
        }
        if let checkout = self.checkout, data != nil || directory == nil {
            files.insert(await checkout.excludesFile(prefix), at: 0)
        }
        guard !scope.isExcluded || self.checkout?.chosen?.isWithin(directory) == true else { return }
        for file in files {
            switch try await self.read(file, self.bytesLeft.patterns) {
            case .missing, .directory, .link: break
            case .tooLarge: scope.isUnreadable = true
            case .file(let bytes):
                self.bytesLeft.patterns -= bytes.count
                scope.files.append((directory?.text.names.count ?? 0, IgnorePattern.all(in: bytes)))
                let count = scope.files.reduce(0) { $0 + $1.patterns.count }
                if count > Self.patternsMax, self.checkout == nil { scope.isUnreadable = true }
            }
        }
    }
}
