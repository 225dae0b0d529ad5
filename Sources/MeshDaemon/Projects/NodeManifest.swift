internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore

/// A version's `package.json` and its lock, changed so that they install on a node.
///
/// The package `meshnode` leaves them, since no registry has it.
struct NodeManifest {
    static let pnpmLock = "pnpm-lock.yaml"

    private static let sdk = "meshnode"
    private static let compiler = "typescript"
    private static let lists = ["dependencies", "optionalDependencies", "peerDependencies"]
    private static let installScripts = ["preinstall", "install", "postinstall", "prepare"]
    /// These install git's hooks, and a version has no repository.
    private static let hookTools = ["husky", "lefthook", "simple-git-hooks"]

    private(set) var fields: JSONObject
    /// The name of the lock that is obeyed.
    private(set) var lock: String?
    private(set) var npmLock: JSONObject?
    private(set) var pnpmLines: [String] = []
    private let directory: String

    /// Nil without a `package.json`.
    init?(in directory: String) throws {
        guard let fields = try Self.object("package.json", in: directory) else { return nil }
        self.directory = directory
        self.fields = Self.withoutSDK(fields)
        var locks = ["npm-shrinkwrap.json", "package-lock.json", Self.pnpmLock]
        if fields["packageManager"]?.string?.hasPrefix("pnpm") == true { locks.insert(Self.pnpmLock, at: 0) }
        self.lock = locks.first { FileManager.default.fileExists(atPath: directory + "/" + $0) }
        if self.lock == Self.pnpmLock {
            self.pnpmLines = Self.lines(Self.pnpmLock, in: directory)
            for list in Self.lists + ["devDependencies"] { _ = self.takeFromPnpmLock(Self.sdk, in: list) }
        } else if let lock = self.lock {
            self.npmLock = try Self.object(lock, in: directory)
            self.changeNpmLock(root: Self.withoutSDK, package: Self.sdk) { _ in nil }
        }
        self.removeHookTools()
    }

    /// The versions or places of the packages that the workers need, by name.
    var wanted: [(name: String, source: String)] {
        Self.lists.flatMap { self.fields[$0]?.object ?? [:] }.map { ($0.key, $0.value.text) }
    }

    var hasInstallScripts: Bool { Self.installScripts.contains { self.fields["scripts"]?[$0] != nil } }

    /// The worker compiles enums and `paths` with the project's TypeScript. Nil if that is no development package.
    var withCompiler: NodeManifest? {
        guard self.fields["devDependencies"]?[Self.compiler] != nil,
            !self.wanted.contains(where: { $0.name == Self.compiler })
        else { return nil }
        var changed = self
        changed.fields = Self.promotingCompiler(self.fields)
        changed.changeNpmLock(root: Self.promotingCompiler, package: Self.compiler) { entry in
            entry.filter { !["dev", "devOptional"].contains($0.key) }
        }
        let entry = changed.takeFromPnpmLock(Self.compiler, in: "devDependencies")
        if let (start, indent) = changed.pnpmRoot, !entry.isEmpty {
            if changed.pnpmList("dependencies") == nil { changed.pnpmLines.insert(indent + "dependencies:", at: start) }
            changed.pnpmLines.insert(contentsOf: entry, at: changed.pnpmList("dependencies")?.lowerBound ?? start)
        }
        return changed
    }

    /// A new version of the project changes none of its dependencies.
    var withoutVersion: NodeManifest {
        var changed = self
        changed.fields["version"] = nil
        changed.npmLock?["version"] = nil
        let withoutVersion: (JSONObject) -> JSONObject = { root in root.filter { $0.key != "version" } }
        changed.changeNpmLock(root: withoutVersion, package: Self.sdk) { _ in nil }
        return changed
    }

    func write() throws {
        for (name, object) in [("package.json", Optional(self.fields)), (self.lock ?? "", self.npmLock)] {
            guard let object, try object != Self.object(name, in: self.directory) else { continue }
            try Data(JSON.encode(JSONValue.object(object))).write(to: URL(filePath: self.directory + "/" + name))
        }
        guard self.lock == Self.pnpmLock else { return }
        try Data((self.pnpmLines.joined(separator: "\n") + "\n").utf8)
            .write(to: URL(filePath: self.directory + "/" + Self.pnpmLock))
    }

    /// Without empty ones. A missing file has none.
    static func lines(_ name: String, in directory: String) -> [String] {
        let bytes = FileManager.default.contents(atPath: directory + "/" + name) ?? Data()
        return String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline).map(String.init)
    }

    private mutating func removeHookTools() {
        guard var scripts = self.fields["scripts"]?.object else { return }
        for name in Self.installScripts {
            guard let script = scripts[name]?.string, Self.hookTools.contains(where: { script.contains($0) }),
                !script.contains(where: { ";()'\"".contains($0) })
            else { continue }
            let rest = script.split(separator: "&&").filter { part in !Self.hookTools.contains { part.contains($0) } }
            scripts[name] = rest.isEmpty ? nil : .string(rest.joined(separator: "&&"))
        }
        self.fields["scripts"] = .object(scripts)
    }

    private mutating func changeNpmLock(
        root: (JSONObject) -> JSONObject, package name: String, _ change: (JSONObject) -> JSONObject?
    ) {
        guard var packages = self.npmLock?["packages"]?.object else { return }
        let key = "node_modules/" + name
        packages[key] = packages[key]?.object.flatMap(change).map(JSONValue.object)
        packages[""] = .object(root(packages[""]?.object ?? [:]))
        self.npmLock?["packages"] = .object(packages)
    }

    /// Where the project's own lists begin. Before version 9, they are at the top of the lock.
    private var pnpmRoot: (start: Int, indent: String)? {
        if let index = self.pnpmLines.lastIndex(of: "  .:") { return (index + 1, "    ") }
        return self.pnpmLines.isEmpty || self.pnpmLines.contains("importers:") ? nil : (1, "")
    }

    private func pnpmList(_ name: String) -> Range<Int>? {
        guard let (start, indent) = self.pnpmRoot,
            let header = self.pnpmLines[start...].prefix(while: { $0.hasPrefix(indent) })
                .firstIndex(of: indent + name + ":")
        else { return nil }
        return self.pnpmLines[(header + 1)...].prefix { $0.hasPrefix(indent + " ") }.indices
    }

    /// Removes a package's lines from one of the project's lists, and returns them.
    private mutating func takeFromPnpmLock(_ name: String, in list: String) -> [String] {
        guard let indent = self.pnpmRoot?.indent, let range = self.pnpmList(list),
            let first = self.pnpmLines[range].firstIndex(of: "\(indent)  \(name):")
        else { return [] }
        let end = self.pnpmLines[(first + 1)...].prefix { $0.hasPrefix(indent + "   ") }.endIndex
        let entry = Array(self.pnpmLines[first..<end])
        self.pnpmLines.removeSubrange((entry.count == range.count ? first - 1 : first)..<end)
        return entry
    }

    private static func object(_ name: String, in directory: String) throws -> JSONObject? {
        guard let bytes = FileManager.default.contents(atPath: directory + "/" + name) else { return nil }
        guard let members = (try? JSON.decode(JSONValue.self, from: bytes))?.object else {
            throw MeshError(.invalidArgument, "\(name) is not a JSON object")
        }
        return members
    }

    private static func promotingCompiler(_ manifest: JSONObject) -> JSONObject {
        guard var development = manifest["devDependencies"]?.object else { return manifest }
        var manifest = manifest
        var needed = manifest["dependencies"]?.object ?? [:]
        needed[self.compiler] = development[self.compiler]
        development[self.compiler] = nil
        manifest["dependencies"] = .object(needed)
        manifest["devDependencies"] = .object(development)
        return manifest
    }

    private static func withoutSDK(_ manifest: JSONObject) -> JSONObject {
        var manifest = manifest
        for list in self.lists + ["devDependencies"] {
            if let names = manifest[list]?.object { manifest[list] = .object(names.filter { $0.key != self.sdk }) }
        }
        return manifest
    }
}
