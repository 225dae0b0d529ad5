internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshDaemon
internal import MeshWorkspaces

/// Refuses a project whose packages get their source from a file that the nodes will not have, such as a workspace's root.
///
/// A node would ask its default index, which may have another package of the same name. The installer checks the rest.
struct PackageSources {
    private static let publicHosts: Set<Substring> = ["pypi.org", "registry.npmjs.org", "registry.yarnpkg.com"]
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
        let lists = self.files.filter { $0.contains("requirements") && $0.hasSuffix(".txt") }.map(self.deployed)
        guard !isLocked,
            self.variables["PIP_EXTRA_INDEX_URL"] != nil
                || lists.flatMap(PackageLists.lines).contains(where: { $0.hasPrefix("--extra-index-url") })
        else { return }
        warn(
            "with --extra-index-url or PIP_EXTRA_INDEX_URL, pip takes a package from whichever index has the highest "
                + "version; name one index with --index-url, pin hashes, or deploy a uv.lock")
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
        if !isListed { lines += own.texts("project.dependencies") + extras }
        let names = Set(lines.compactMap(PackageLists.pythonName)).subtracting(self.lockedByUv + ["meshnode"])
        guard !names.isEmpty else { return }
        let named = ["pyproject.toml", "uv.toml", "requirements.txt"].map(self.deployed)
        for directory in self.directories {
            var files = [(directory + "/uv.toml", "")]
            let outer = TOMLValues(Self.text(directory + "/pyproject.toml"))
            let members = Self.expand(outer.texts("tool.uv.workspace.members"), in: directory)
                .subtracting(Self.expand(outer.texts("tool.uv.workspace.exclude"), in: directory))
            let isMember = directory != self.project && members.contains(self.project)
            if isMember || !self.files.contains("pyproject.toml") {
                files.append((directory + "/pyproject.toml", "tool.uv."))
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
                let urls = PackageLists.indexes(in: TOMLValues(Self.text(file)), table: table)
                try self.require(urls, of: file, in: named, fix: "name it in the project's pyproject.toml")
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
    private func lockedByNpm(among wanted: [JSONObject]) -> Set<String> {
        guard let file = ["npm-shrinkwrap.json", "package-lock.json"].first(where: self.files.contains) else {
            return []
        }
        let lock = Self.json(self.deployed(file))
        guard let root = lock["packages"]?[""] else { return Set(lock["dependencies"]?.object?.keys ?? []) }
        var names: Set<String> = []
        for list in wanted {
            for (name, version) in list where Self.nodeLists.contains(where: { root[$0]?[name] == version }) {
                names.insert(name)
            }
        }
        return names
    }

    private func checkNode() throws {
        let manifest = Self.json(self.deployed("package.json"))
        let lists = Self.nodeLists.compactMap { manifest[$0]?.object }
        let locked = self.lockedByNpm(among: lists).union(["meshnode"])
        // A version with a colon or a slash names its own source.
        let names = lists.flatMap { $0.filter { !$0.value.text.contains { ":/".contains($0) } }.keys }
            .filter { !locked.contains($0) }
        guard !names.isEmpty else { return }
        for directory in self.directories {
            let workspaces = Self.json(Self.text(directory + "/package.json"))["workspaces"]
            let patterns = (workspaces?.array ?? workspaces?["packages"]?.array ?? []).map(\.text)
            let ofPnpm = PackageLists.pnpmPatterns(in: Self.text(directory + "/pnpm-workspace.yaml"))
            let members = Self.expand(patterns + ofPnpm, in: directory)
            let isMember = directory != self.project && members.contains(self.project)
            let siblings = members.compactMap { Self.json(Self.text($0 + "/package.json"))["name"]?.string }
            if isMember, let name = Set(names).intersection(siblings).min() {
                throw self.failure(
                    "\(name) comes from the workspace in \(directory)",
                    fix:
                        "deploy the workspace's root, or put the result of 'npm pack' into the project and depend on it"
                )
            }
            let isPnpmRoot = ProjectArchive.isFile(directory + "/pnpm-workspace.yaml")
            guard isMember || isPnpmRoot || directory == self.project else { continue }
            for file in [".npmrc", ".yarnrc", ".yarnrc.yml"].map({ directory + "/" + $0 }) {
                let urls = PackageLists.registries(in: Self.text(file), for: names)
                try self.require(
                    urls, of: file, in: [self.deployed(".npmrc")],
                    fix: "deploy a package-lock.json that is up to date, or an .npmrc that names it")
            }
        }
    }

    /// Each of the indexes that a file names must be public, or be named where the nodes can read it.
    private func require(_ urls: [String], of file: String, in deployed: [String], fix: String) throws {
        let settings = self.variables.filter { name, _ in
            ["pip_", "uv_", "npm_config_"].contains(where: name.lowercased().hasPrefix)
        }
        for url in urls {
            let address = PackageLists.address(of: url)
            guard !Self.publicHosts.contains(address.prefix { $0 != "/" }),
                !(deployed + settings.values).contains(where: { $0.contains(address) })
            else { continue }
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
        return EnvFile.decode(Array(bytes))
    }

    private static func json(_ text: String) -> JSONValue {
        (try? JSON.decode(JSONValue.self, from: text.utf8)) ?? .null
    }
}
