internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshWorkspaces

/// Gives a version its `node_modules`. The package `meshnode` is always the node's own.
struct NodePackages {
    private static let sdk = "meshnode"
    private static let foreignLocks = ["yarn.lock", "bun.lock", "bun.lockb", "deno.lock"]
    /// In `node_modules`, with the major version of the Node that has installed it.
    private static let nodeFile = "/.meshnode-node"

    let installation: Installation

    private var own: String { self.installation.directory + "/node_modules" }
    private var pnpmSettings: [String] { NodeManifest.lines("pnpm-workspace.yaml", in: self.installation.directory) }

    /// - Parameter keepsExisting: a `node_modules` that still works stays, however it was installed.
    func install(variables: [String: String], keepsExisting: Bool) async throws {
        try self.linkSDK()
        if keepsExisting, try await self.keepExisting() { return }
        guard let manifest = try NodeManifest(in: self.installation.directory) else { return }
        try self.checkPlaces(of: manifest)
        if manifest.lock == nil, let lock = Self.foreignLocks.first(where: self.installation.has) {
            try self.installation.note([
                Installation.mismatch + "\(lock) is not obeyed; deploy a package-lock.json or a pnpm-lock.yaml"
            ])
        }
        guard let compiling = manifest.withCompiler else {
            return try await self.install(manifest, variables: variables)
        }
        do { try await self.install(compiling, variables: variables) } catch let error as MeshError {
            // Most projects run without the compiler.
            try await self.install(manifest, variables: variables)
            let cause = "\(error)".split(whereSeparator: \.isWhitespace).joined(separator: " ").prefix(300)
            let text = "typescript of devDependencies is left out, and enums and paths need it; with it, \(cause)"
            try self.installation.note([Installation.warning + text])
        }
    }

    /// Returns false if `node_modules` is missing, damaged or built for another Node.
    private func keepExisting() async throws -> Bool {
        guard self.installation.has("node_modules") else { return false }
        let node = await self.installation.nodeVersion()
        // One without an inventory or without Node's version is taken as it is.
        if !self.installation.has("node_modules" + Self.nodeFile) {
            let inventory = Inventory(directory: self.own)
            if !inventory.exists { try inventory.write() }
            try Data(node.utf8).write(to: URL(filePath: self.own + Self.nodeFile))
        }
        return self.isInstalled(for: node)
    }

    private func isInstalled(for node: String) -> Bool {
        NodeManifest.lines(Self.nodeFile, in: self.own) == [node] && Inventory(directory: self.own).isIntact
    }

    private func install(_ manifest: NodeManifest, variables: [String: String]) async throws {
        try manifest.write()
        let node = await self.installation.nodeVersion()
        // Workers may be running here while the version's Python environment is repaired.
        if self.isInstalled(for: node) {
            return try self.installation.note(NodeManifest.lines(Installation.notesFile, in: self.own))
        }
        try self.installation.remove("node_modules")
        let isWorkspace = self.isWorkspace(manifest)
        guard !manifest.wanted.isEmpty || isWorkspace else { return }
        // These depend on the version's other files, so no other version can share the result.
        let hasPaths = manifest.wanted.contains { ["file:", "link:", "."].contains(where: $0.source.hasPrefix) }
        let shared =
            isWorkspace || hasPaths || manifest.hasInstallScripts
            ? nil : self.sharedPlace(for: manifest, node: node, variables: variables)
        let files = FileManager.default
        if shared.map({ Inventory(directory: $0 + "/node_modules").isIntact }) != true {
            let isPnpm = manifest.lock == NodeManifest.pnpmLock
            let check = RegistryCheck(of: self.installation, isPnpm: isPnpm, variables: variables)
            let (notes, isFallback) = try await NodeInstaller(
                installation: self.installation, manifest: manifest, variables: check.toolVariables, check: check
            ).install()
            try files.createDirectory(atPath: self.own, withIntermediateDirectories: true)
            try Inventory(directory: self.own).write()
            try Data(notes.joined(separator: "\n").utf8).write(to: URL(filePath: self.own + Installation.notesFile))
            try Data(node.utf8).write(to: URL(filePath: self.own + Self.nodeFile))
            // The next deploy may find pnpm.
            if let shared, !isFallback { try self.share(at: shared) }
        } else if let shared {
            try files.createSymbolicLink(atPath: self.own, withDestinationPath: shared + "/node_modules")
        }
        try self.installation.note(NodeManifest.lines(Installation.notesFile, in: self.own))
    }

    /// If another version was first, this one keeps its own.
    private func share(at parent: String) throws {
        let (files, shared) = (FileManager.default, parent + "/node_modules")
        if files.fileExists(atPath: shared), !Inventory(directory: shared).isIntact {
            try? Installation.discard(shared, in: self.installation.root)
        }
        try files.createDirectory(atPath: parent, withIntermediateDirectories: true)
        guard (try? files.moveItem(atPath: self.own, toPath: shared)) != nil else { return }
        try files.createSymbolicLink(atPath: self.own, withDestinationPath: shared)
    }

    private func sharedPlace(for manifest: NodeManifest, node: String, variables: [String: String]) -> String {
        let manifest = manifest.withoutVersion
        let texts = self.sources(given: variables) + manifest.pnpmLines + self.pnpmSettings
        let inputs: [JSONValue] =
            [.object(manifest.fields), .object(manifest.npmLock ?? [:])] + texts.map(JSONValue.string)
        let digest = contentDigest(of: JSON.encode(JSONValue.array(inputs)))
        return "\(self.installation.root)/env/node-\(digest)-\(node)"
    }

    private func isWorkspace(_ manifest: NodeManifest) -> Bool {
        manifest.fields["workspaces"] != nil
            || manifest.lock == NodeManifest.pnpmLock && self.pnpmSettings.contains { $0.hasPrefix("packages:") }
    }

    /// npm would leave a link that leads nowhere.
    private func checkPlaces(of manifest: NodeManifest) throws(MeshError) {
        for (name, source) in manifest.wanted
        where ["file:..", "link:..", ".."].contains(where: source.hasPrefix)
            || source.hasPrefix("workspace:") && !self.isWorkspace(manifest)
        {
            throw MeshError(
                .invalidArgument, "package.json takes \(name) from \(source), which is outside the project",
                hint:
                    "deploy a directory that has both, or put the result of 'npm pack' into the project and depend on it"
            )
        }
    }

    /// The lines of the project's `.npmrc`.
    private var settings: [String] { NodeManifest.lines(".npmrc", in: self.installation.directory) }

    /// What decides where packages come from. Versions that differ in this share no installation.
    private func sources(given variables: [String: String]) -> [String] {
        let settings = self.settings
        let own = variables.filter { name, _ in
            name.lowercased().hasPrefix("npm_config_") || settings.contains { $0.contains("${\(name)}") }
        }
        return settings + own.map { "\($0.key)=\($0.value)" }.sorted()
    }

    /// Node looks for a package in all directories above a file. It strips types only outside `node_modules`.
    private func linkSDK() throws {
        guard let target = Installation.sdk.map({ $0 + "/typescript" }) else { return }
        let files = FileManager.default
        let parent = self.installation.root + "/node_modules"
        try files.createDirectory(atPath: parent, withIntermediateDirectories: true)
        let directory = try LocalDirectory(at: parent)
        let name = ".link-\(UInt64.random(in: 0 ... .max))"
        try directory.createLink(name, to: target)
        try directory.rename(name, to: Self.sdk)
    }
}
