internal import FoundationEssentials

/// The Python and TypeScript files below a directory, and the workers that serve their agents. Nothing is imported to find them.
struct DevProject: Equatable {
    /// One process.
    struct Worker: Hashable {
        /// For people: its files, relative to the project.
        var name: String
        /// For `meshnode worker`.
        var targets: [String]

        var language: WorkerLanguage { WorkerLanguage(arguments: self.targets) }
    }

    private struct Version: Equatable {
        var modified: Date?
        var size: UInt64?
    }

    static let entriesMax = 5_000
    private static let generated: Set = ["node_modules", "__pycache__", "site-packages"]
    private static let notServed: Set<Substring> = ["test", "tests", "build", "dist"]
    private static let notServedScripts = Self.notServed.union(["spec", "__tests__"])

    let directory: String
    /// The Python files, by relative path.
    private var files: [String: Version] = [:]
    /// The TypeScript and JavaScript files.
    private var scripts: [String: Version] = [:]
    /// The first directory that the limit has kept from the search. Python's packages are always searched.
    private(set) var unsearched: String?

    /// - Parameter paths: the only files and directories to look at, however many they are.
    init(directory: String, only paths: Set<String>? = nil) {
        self.directory = directory
        var pending = [""][...]
        var count = 0
        while let prefix = pending.popFirst() {
            let isPackage = { FileManager.default.fileExists(atPath: directory + "/" + prefix + "__init__.py") }
            guard paths != nil || count < Self.entriesMax || prefix == "src/" || isPackage() else {
                self.unsearched = self.unsearched ?? prefix
                continue
            }
            let names = (try? FileManager.default.contentsOfDirectory(atPath: directory + "/" + prefix)) ?? []
            guard prefix.isEmpty || !names.contains("pyvenv.cfg") else { continue }
            count += names.count
            for name in names.sorted() where !name.hasPrefix(".") && paths?.contains(prefix + name) != false {
                let isScript = WorkerLanguage.isScript(name)
                guard isScript || name.hasSuffix(".py") || !name.contains(".") else { continue }
                let path = prefix + name
                guard let attributes = try? FileManager.default.attributesOfItem(atPath: directory + "/" + path) else {
                    continue
                }
                let version = Version(
                    modified: attributes[.modificationDate] as? Date, size: attributes[.size] as? UInt64)
                if isScript {
                    self.scripts[path] = version
                } else if name.hasSuffix(".py") {
                    self.files[path] = version
                } else if attributes[.type] as? FileAttributeType == .typeDirectory, !Self.generated.contains(name) {
                    pending.append(path + "/")
                }
            }
        }
    }

    /// Whether the workers of `earlier` are out of date. The scripts of a Python project's web pages do not count.
    func needsRestart(since earlier: Self, running workers: [Worker]) -> Bool {
        self.files != earlier.files
            || self.scripts != earlier.scripts
                && (workers.contains { $0.language == .typescript } || self.scriptWorker != nil)
    }

    /// One process serves all scripts that import the SDK's worker and declare an agent or an actor.
    private var scriptWorker: Worker? {
        let paths = self.scripts.keys.sorted().filter { path in
            let isCompiled = path.hasSuffix("js") && self.scripts[path.dropLast(2) + "ts"] != nil
            let words = path.split { $0 == "/" || $0 == "." }
            guard !isCompiled, !words.contains(where: Self.notServedScripts.contains),
                let data = FileManager.default.contents(atPath: self.directory + "/" + path)
            else { return false }
            let text = String(decoding: data, as: UTF8.self)
            return text.contains("meshnode/worker")
                && text.split(whereSeparator: \.isNewline).contains(where: declaresAgent)
        }
        return paths.isEmpty ? nil : Worker(name: paths.joined(separator: ", "), targets: paths.map { "./" + $0 })
    }

    /// The directory `src`, if it holds packages instead of being one.
    var sourceRoot: String? {
        self.files["src/__init__.py"] == nil && self.files.keys.contains { $0.hasPrefix("src/") }
            ? self.directory + "/src" : nil
    }

    /// Each top-level file that declares agents has a worker. Packages share one with the files that import them.
    /// `skipped` are files with agents in a directory that is neither a package nor imported.
    var plan: (workers: [Worker], skipped: [String]) {
        let sources = self.files.keys.sorted().compactMap { path -> PythonSource? in
            let parts = path.split(separator: "/")
            guard let name = parts.last, !name.hasPrefix("test_"), name != "conftest.py",
                !parts.contains(where: Self.notServed.contains),
                let data = FileManager.default.contents(atPath: self.directory + "/" + path)
            else { return nil }
            return PythonSource(path: path, text: String(decoding: data, as: UTF8.self))
        }
        let top = sources.filter { !$0.path.contains("/") }
        let imported = Set(top.flatMap(\.imports))
        // Other libraries have decorators of these names too.
        let usesMesh = sources.contains { $0.imports.contains("meshnode") }
        let hasRoot = self.sourceRoot != nil && !imported.contains("src")
        var packages = Set<String>()
        var modules = [(path: String, target: String)]()
        var skipped = [String]()
        for source in sources where source.path.contains("/") {
            let path = source.path.dropLast(".py".count).split(separator: "/").map(String.init)
            let isInRoot = hasRoot && path[0] == "src"
            let parts = path.dropFirst(isInRoot ? 1 : 0).filter { $0 != "__init__" }
            let isImportable =
                (isInRoot || self.files[path[0] + "/__init__.py"] != nil || imported.contains(path[0]))
                && parts.allSatisfy { $0.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" } }
            if isImportable, let package = parts.first { packages.insert(package) }
            guard source.declaresWork, usesMesh || source.mentionsAsya else { continue }
            if isImportable {
                modules.append((source.path, parts.joined(separator: ".")))
            } else {
                skipped.append(source.path)
            }
        }
        let served = Set(modules.map { String($0.target.prefix { $0 != "." }) })
        let entries = top.filter { source in
            source.declaresWork
                ? !source.imports.isDisjoint(with: served)
                : source.runsMesh && !source.imports.isDisjoint(with: packages)
        }
        // A file that only runs the mesh of another top-level file would serve its agents a second time.
        let alone = top.filter { source in source.declaresWork && !entries.contains { $0.path == source.path } }
        let names = Set(alone.map { String($0.path.dropLast(".py".count)) })
        let shared = entries.filter { $0.declaresWork || $0.imports.isDisjoint(with: names) }.map(\.path)
        var workers = alone.map { Worker(name: $0.path, targets: [$0.path]) }
        if !shared.isEmpty || !modules.isEmpty {
            let name = (shared + modules.map(\.path)).joined(separator: ", ")
            workers.append(Worker(name: name, targets: shared + modules.map(\.target)))
        }
        return (workers + [self.scriptWorker].compactMap { $0 }, skipped)
    }
}

/// Whether a line of a script is like `export const support = agent(`, or the same with `actor`.
private func declaresAgent(_ line: Substring) -> Bool {
    let words = line.split { $0.isWhitespace || $0 == "=" || $0 == "[" }
    guard let first = words.first, !first.hasPrefix("//"), !first.hasPrefix("/*"), first != "*" else { return false }
    return words.contains { word in ["agent(", "agent<", "actor(", "actor<"].contains { word.hasPrefix($0) } }
}

/// What the lines of a Python file suggest.
private struct PythonSource {
    let path: String
    /// The top-level names of the modules that it imports.
    private(set) var imports: Set<String> = []
    /// It has `@mesh.agent` or `@mesh.actor`, whatever the mesh is called, or the marker of a flow.
    private(set) var declaresWork = false
    private(set) var runsMesh = false
    private(set) var mentionsAsya = false

    init(path: String, text: String) {
        self.path = path
        for line in text.split(whereSeparator: \.isNewline) {
            let words = line.split { $0.isWhitespace || $0 == "\u{FEFF}" }
            let text = words.joined()
            if words.first == "from" || words.first == "import" {
                let names = words.first == "from" ? words.dropFirst().prefix(1) : words.dropFirst()
                self.imports.formUnion(names.map { String($0.prefix { $0 != "." && $0 != "," }) })
                if text.contains("asya") { self.mentionsAsya = true }
            } else if line.hasPrefix("@") {
                let decorator: Substring = text.dropFirst().prefix { $0 != "(" && $0 != "#" }
                if decorator == "flow" || [".flow", ".agent", ".actor"].contains(where: decorator.hasSuffix) {
                    self.declaresWork = true
                }
            } else if text.hasSuffix("#asya:flow") {
                self.declaresWork = true
                self.mentionsAsya = true
            } else if text.prefix(while: { $0 != "#" }).hasSuffix("mesh.run()") {
                self.runsMesh = true
            }
        }
    }
}
