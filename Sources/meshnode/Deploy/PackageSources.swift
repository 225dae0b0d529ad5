internal import FoundationEssentials
internal import MeshAPI
internal import MeshDaemon
internal import MeshWorkspaces

/// Refuses a project whose packages get their source from a file that the nodes will not have, such as a workspace's root.
///
/// A node would ask its default index, which may have another package of the same name. The installer checks the rest.
struct PackageSources {
    private static let publicHosts: Set<Substring> = ["pypi.org", "registry.npmjs.org", "registry.yarnpkg.com"]
    private static let npmLocks = ["npm-shrinkwrap.json", "package-lock.json"]
    private static let nodeLists = ["dependencies", "optionalDependencies", "peerDependencies"]

    /// An absolute path without links.
    let project: String
    /// The project's files that are deployed.
    let files: Set<String>
    let variables: [String: String]

    /// - Parameter hasWorkspace: whether the nodes get the lock of the uv workspace around the project.
    func check(hasWorkspace: Bool) throws {
        let isLocked = hasWorkspace || self.files.contains("uv.lock")
        // The nodes resolve what a stale lock lacks.
        if !hasWorkspace { try self.checkPython() }
        try self.checkNode()
        if !isLocked { self.warnOfOuterLock(["uv.lock", "poetry.lock"], for: "pyproject.toml") }
        self.warnOfOuterLock(["package-lock.json", "pnpm-lock.yaml", "yarn.lock"], for: "package.json")
        let hasList = self.files.contains("requirements.txt")
        guard !isLocked, hasList || self.files.contains("pyproject.toml") && !self.files.contains("poetry.lock") else {
            return
        }
        let indexes = PythonIndexes(
            settings: IndexSettings(TOMLValues(""), table: ""),
            lines: PackageLists.requirements("requirements.txt", read: self.deployed), variables: self.variables,
            locked: [])
        guard indexes.areRivals else { return }
        throw CommandFailure(
            "with --extra-index-url or PIP_EXTRA_INDEX_URL, pip takes a package from whichever index has the highest "
                + "version, which may be a stranger's",
            hint: "name one index with --index-url, pin hashes, or deploy a uv.lock", status: .usage)
    }

    /// Whether the files above the project name a source of its Python packages.
    var needsWorkspace: Bool { (try? self.checkPython()) == nil }

    /// Whether `requirements.txt` can be installed without the files above the project.
    var hasCompleteList: Bool {
        self.files.contains("requirements.txt") && !self.deployed("requirements.txt").contains("../")
            && !self.needsWorkspace
    }

    /// A lock above the project counts if it names the project's path, as that of a workspace does.
    private func warnOfOuterLock(_ locks: [String], for list: String) {
        guard self.files.contains(list), !locks.contains(where: self.files.contains) else { return }
        for directory in self.directories {
            let path = self.project.dropFirst(directory.count + 1)
            for file in locks.map({ directory + "/" + $0 }) where ProjectArchive.isFile(file) {
                let text = path.isEmpty ? "" : Self.text(file)
                guard path.isEmpty || text.contains("\"\(path)\"") || text.contains("\n  \(path):") else { continue }
                return warn(
                    printable(
                        "\(file) is not deployed, so the nodes may install other versions; "
                            + "deploy the directory that has it, and do not let git ignore it"))
            }
        }
    }

    private func checkPython() throws {
        let own = TOMLValues(self.deployed("pyproject.toml"))
        let hasList = self.files.contains("requirements.txt") && !self.files.contains("uv.lock")
        let listed = hasList ? PackageLists.lines(self.deployed("requirements.txt")) : []
        let extras = listed.contains { $0.contains(".[") } ? own.texts("project.optional-dependencies") : []
        let isListed = hasList && !listed.contains { PackageLists.namesProject($0) }
        var lines = hasList ? PackageLists.requirements("requirements.txt", read: self.deployed) : []
        if !isListed {
            lines += own.texts("project.dependencies") + extras
            for file in own.texts("tool.setuptools.dynamic.dependencies.file") {
                lines += PackageLists.requirements(file, read: self.deployed)
            }
        }
        // The installer also resolves the dependencies of a package within the project.
        for path in lines.compactMap({ $0.split(separator: " ").last }) where path.hasPrefix("./") {
            let file = (path.prefix { $0 != "[" }.split(separator: "/").dropFirst() + ["pyproject.toml"])
            lines += TOMLValues(self.deployed(file.joined(separator: "/"))).texts("project.dependencies")
        }
        let names = Set(lines.compactMap(PackageLists.pythonName)).subtracting(self.lockedByUv + ["meshnode"])
        guard !names.isEmpty else { return }
        let hasUvFile = self.files.contains("uv.toml")
        let used = PythonIndexes(
            settings: hasUvFile
                ? .init(TOMLValues(self.deployed("uv.toml")), table: "") : .init(own, table: "tool.uv."),
            lines: lines, variables: self.variables,
            locked: self.files.contains("poetry.lock") && !hasList ? own.texts("tool.poetry.source") : [])
        for file in Set(["Pipfile", "pdm.toml"]).subtracting(self.files).sorted().map({ self.project + "/" + $0 }) {
            let named = IndexSettings(foreign: TOMLValues(Self.text(file)))
            try self.refuse(used.unused(of: named), of: file, fix: "name it with --index-url in a requirements.txt")
        }
        // uv takes the settings of the nearest directory that has any.
        var hasSettings = hasUvFile || !own.below("tool.uv").isEmpty
        for directory in self.directories {
            // The installer checks the files that it gets.
            var files = directory == self.project && hasUvFile ? [] : [(directory + "/uv.toml", "")]
            let outer = TOMLValues(Self.text(directory + "/pyproject.toml"))
            let members = Self.expand(outer.texts("tool.uv.workspace.members"), in: directory)
                .subtracting(Self.expand(outer.texts("tool.uv.workspace.exclude"), in: directory))
            let isMember = directory != self.project && members.contains(self.project)
            let isShared = isMember || !self.files.contains("pyproject.toml")
            if isShared || !hasSettings { files.append((directory + "/pyproject.toml", "tool.uv.")) }
            hasSettings =
                hasSettings || !outer.below("tool.uv").isEmpty || ProjectArchive.isFile(directory + "/uv.toml")
            if isShared {
                var bound = outer.below("tool.uv.sources").compactMap(\.keys.first)
                for member in members.union([directory]) where member != self.project {
                    bound += TOMLValues(Self.text(member + "/pyproject.toml")).texts("project.name")
                }
                if let name = names.intersection(bound.compactMap(PackageLists.pythonName)).min() {
                    throw self.failure(
                        "\(name) comes from the workspace or the tool.uv.sources of \(directory)/pyproject.toml",
                        fix: "run 'uv lock' in the workspace, and do not let git ignore its uv.lock")
                }
            }
            for (file, table) in files {
                let named = IndexSettings(TOMLValues(Self.text(file)), table: table)
                try self.refuse(
                    used.unused(of: named), of: file,
                    fix: "name it in the project's pyproject.toml, or as the only --index-url of its requirements.txt")
            }
        }
    }

    /// A lock may have megabytes, so only the lines with the packages' names are decoded.
    private var lockedByUv: [String] {
        guard self.files.contains("uv.lock") else { return [] }
        let bytes = Array(FileManager.default.contents(atPath: self.project + "/uv.lock") ?? Data())
        let start = Array("name = \"".utf8)
        return bytes.split(separator: 0x0A).filter { $0.starts(with: start) }.map { line in
            String(decoding: line.dropFirst(start.count).prefix { $0 != 0x22 }, as: UTF8.self)
        }
    }

    /// The project's dependencies that npm's lock has as `package.json` asks for them.
    private static func locked(byNpm lock: JSONValue, among wanted: [JSONObject], in path: String) -> Set<String> {
        guard let root = lock["packages"]?[path] else { return Set(lock["dependencies"]?.object?.keys ?? []) }
        var names: Set<String> = []
        for list in wanted {
            for (name, version) in list where Self.nodeLists.contains(where: { root[$0]?[name] == version }) {
                names.insert(name)
            }
        }
        return names
    }

    /// Whether the nodes install with pnpm, as `NodeManifest` decides it.
    private var usesPnpm: Bool {
        self.files.contains("pnpm-lock.yaml")
            && (self.packageManager.hasPrefix("pnpm") || !Self.npmLocks.contains(where: self.files.contains))
    }

    private var packageManager: String { Self.json(self.deployed("package.json"))["packageManager"]?.string ?? "" }

    /// The directories of the members, if the directory is the root of a workspace of npm, Yarn or pnpm.
    private static func nodeMembers(in directory: String) -> Set<String> {
        let workspaces = Self.json(Self.text(directory + "/package.json"))["workspaces"]
        let patterns = (workspaces?.array ?? workspaces?["packages"]?.array ?? []).map(\.text)
        let ofPnpm = PackageLists.pnpmPatterns(in: Self.text(directory + "/pnpm-workspace.yaml"))
        return Self.expand(patterns + ofPnpm, in: directory)
    }

    /// The packages that a node asks a registry for: those of the project, its members and its local packages.
    private var unlockedNodePackages: Set<String> {
        let lockFile = self.usesPnpm ? nil : Self.npmLocks.first(where: self.files.contains)
        let lock = Self.json(lockFile.map(self.deployed) ?? "")
        var pending = [self.project] + Self.nodeMembers(in: self.project)
        var seen: Set<String> = []
        var (names, local): (Set<String>, Set<String>) = ([], ["meshnode"])
        while let directory = pending.popLast() {
            let path = (directory + "/").dropFirst(self.project.count + 1)
            guard directory == self.project || directory.hasPrefix(self.project + "/"), seen.insert(directory).inserted
            else { continue }
            let manifest = Self.json(self.deployed(path + "package.json"))
            if !path.isEmpty, let name = manifest["name"]?.string { local.insert(name) }
            let lists = Self.nodeLists.compactMap { manifest[$0]?.object }
            let locked = Self.locked(byNpm: lock, among: lists, in: String(path.dropLast()))
            for (name, value) in lists.joined() where !locked.contains(name) {
                let version = value.text
                if version.hasPrefix("npm:") {
                    names.insert(String(version.dropFirst(4).prefix(1) + version.dropFirst(5).prefix { $0 != "@" }))
                } else if version.hasPrefix("file:") || version.hasPrefix("./") {
                    pending.append(URL(filePath: directory + "/" + version.trimmingPrefix("file:")).standardized.path)
                } else if version.hasPrefix("catalog:") || !version.contains(where: { ":/".contains($0) }) {
                    // Any other version with a colon or a slash names its own source.
                    names.insert(name)
                }
            }
        }
        return names.subtracting(local)
    }

    private func checkNode() throws {
        let names = self.unlockedNodePackages
        guard !names.isEmpty else { return }
        var used = RegistrySettings(npmrc: self.deployed(".npmrc")).overridden(
            by: RegistrySettings(variables: self.variables))
        if self.usesPnpm, let ofPnpm = RegistrySettings(yaml: self.deployed("pnpm-workspace.yaml")) {
            used = used.overridden(by: ofPnpm)
        }
        let registries = NodeRegistries(
            used: used, variables: self.variables,
            names: names,
            developmentNames: Array(Self.json(self.deployed("package.json"))["devDependencies"]?.object?.keys ?? []),
            lock: ["yarn.lock", "bun.lock", "pnpm-lock.yaml"].map(self.deployed).joined())
        let hasOtherLock = (Self.npmLocks + ["pnpm-lock.yaml"]).contains(where: self.files.contains)
        let usesYarn = self.files.contains("yarn.lock") || self.packageManager.hasPrefix("yarn")
        for directory in self.directories + Self.nodeMembers(in: self.project).sorted() {
            let isAbove = self.project.hasPrefix(directory + "/")
            let members = isAbove ? Self.nodeMembers(in: directory) : []
            let isMember = members.contains(self.project)
            let siblings = members.compactMap { Self.json(Self.text($0 + "/package.json"))["name"]?.string }
            if isMember, let name = names.intersection(siblings).min() {
                throw self.failure(
                    "\(name) comes from the workspace in \(directory)",
                    fix:
                        "deploy the workspace's root, or put the result of 'npm pack' into the project and depend on it"
                )
            }
            let isOwn =
                isMember || ProjectArchive.isFile(directory + "/pnpm-workspace.yaml") || directory == self.project
            // The node asks its installer about the project's own `.npmrc`.
            for name in NodeRegistries.files
            where directory != self.project || name != ".npmrc" || !self.files.contains(name) {
                let file = directory + "/" + name
                guard let named = NodeRegistries.read(name, text: Self.text(file)) else {
                    throw self.failure(
                        "\(file) may name a registry, but cannot be read",
                        fix: "write it as plain YAML, without anchors")
                }
                // Yarn reads the files of all directories above the project.
                let isRead = isOwn || isAbove && (usesYarn || name.hasPrefix(".yarnrc") && !hasOtherLock)
                try self.refuse(
                    registries.unused(of: named, isRead: isRead), of: file,
                    fix: "deploy a package-lock.json that is up to date, or an .npmrc with the same "
                        + "'registry=URL' or '@SCOPE:registry=URL'")
            }
        }
    }

    /// Fails unless all of these indexes, which a file names and the nodes would not use, are public.
    private func refuse(_ urls: [String], of file: String, fix: String) throws {
        for address in urls.map(PackageLists.address) where !Self.publicHosts.contains(address.prefix { $0 != "/" }) {
            // What precedes an `@` may be a password with a slash.
            let shown = address.lastIndex(of: "@").map { "..." + address[$0...] } ?? address
            throw self.failure("\(file) names the index \(shown)", fix: fix + ", or name it in --env-file")
        }
    }

    private func failure(_ cause: String, fix: String) -> CommandFailure {
        CommandFailure(
            printable("\(cause). The nodes would not know that, and could install another package of the same name"),
            hint: fix, status: .usage)
    }

    private var directories: [String] { LocalGit.directories(from: self.project) }

    private func deployed(_ name: String) -> String {
        self.files.contains(name) ? Self.text(self.project + "/" + name) : ""
    }

    /// The directories that a workspace's patterns name.
    private static func expand(_ patterns: [String], in root: String) -> Set<String> {
        func children(of directory: String, matching text: String) -> [String] {
            let names = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
            let pattern = GitPattern(text)
            return names.filter { name in
                !name.hasPrefix(".") && name != "node_modules"
                    && WorkPath(name).map { pattern?.matches($0, isDirectory: true) } == true
            }.map { directory + "/" + $0 }.filter(DefinitionDirectory.exists)
        }
        var all: Set<String> = []
        for pattern in patterns {
            var found = [root]
            for name in pattern.split(separator: "/").map(String.init) where name != "." {
                guard name == "**" else {
                    found = found.flatMap { children(of: $0, matching: name) }
                    continue
                }
                var level = found
                while !level.isEmpty {
                    // A link could lead in a circle.
                    level = level.flatMap { children(of: $0, matching: "*") }
                    found += level
                    level.removeAll { (try? FileManager.default.destinationOfSymbolicLink(atPath: $0)) != nil }
                }
                // Each further `**` would multiply the repetitions.
                found = Array(Set(found))
            }
            all.formUnion(found)
        }
        return all
    }

    static func text(_ path: String) -> String {
        guard ProjectArchive.isFile(path), let bytes = FileManager.default.contents(atPath: path) else { return "" }
        // The installer may take a file that is not valid, so its ASCII must still be checked.
        return (try? TextEncoding.decode(Array(bytes))) ?? String(decoding: bytes, as: UTF8.self)
    }

    private static func json(_ text: String) -> JSONValue {
        (try? JSON.decode(JSONValue.self, from: text.utf8)) ?? .null
    }
}
