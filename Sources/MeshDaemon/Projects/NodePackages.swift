internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshWorkspaces

/// Installs a version's dependencies with npm. The package `meshnode` is always the node's own, since no registry has it.
struct NodePackages {
    private static let sdk = "meshnode"
    private static let manifest = "package.json"
    private static let lock = "package-lock.json"
    private static let lists = ["dependencies", "optionalDependencies", "peerDependencies"]

    let installation: Installation
    let obeysSources: Bool

    func install(variables: [String: String]) async throws {
        try self.linkSDK()
        guard let manifest = try self.rewrite(Self.manifest, Self.withoutSDK) else { return }
        let wanted = Self.lists.flatMap { manifest[$0]?.object?.values ?? [] }.map(\.text)
        guard !wanted.isEmpty || manifest["workspaces"] != nil else { return }
        let lock = try self.rewrite(Self.lock) { lock in
            var lock = lock
            guard var packages = lock["packages"]?.object else { return lock }
            packages["node_modules/" + Self.sdk] = nil
            packages[""] = .object(Self.withoutSDK(packages[""]?.object ?? [:]))
            lock["packages"] = .object(packages)
            return lock
        }
        let command = [
            "npm", lock == nil ? "install" : "ci", "--omit=dev", "--no-audit", "--no-fund", "--no-update-notifier",
        ]
        let sources = self.sources(given: variables)
        let variables = self.withoutNodesRegistry(variables)
        // These depend on the version's other files, so no other version can share the result.
        guard manifest["workspaces"] == nil, !wanted.contains(where: { $0.hasPrefix("file:") || $0.hasPrefix(".") }),
            ["preinstall", "install", "postinstall", "prepare"].allSatisfy({ manifest["scripts"]?[$0] == nil })
        else { return try await self.installation.run(command, variables: variables) }

        let files = FileManager.default
        let own = self.installation.directory + "/node_modules"
        let inputs: [JSONValue] = [.object(manifest), .object(lock ?? [:])] + sources.map(JSONValue.string)
        let digest = contentDigest(of: JSON.encode(JSONValue.array(inputs)))
        let parent = self.installation.root + "/env/node-" + digest
        let shared = parent + "/node_modules"
        if !files.fileExists(atPath: shared) {
            try await self.installation.run(command, variables: variables)
            try files.createDirectory(atPath: parent, withIntermediateDirectories: true)
            // If another version was first, this one keeps its own.
            guard (try? files.moveItem(atPath: own, toPath: shared)) != nil else { return }
        }
        try files.createSymbolicLink(atPath: own, withDestinationPath: shared)
    }

    /// The lines of the project's `.npmrc`.
    private var settings: [String] {
        let bytes = FileManager.default.contents(atPath: self.installation.directory + "/.npmrc") ?? Data()
        return String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline).map(String.init)
    }

    /// What decides where packages come from. Versions that differ in this share no installation.
    private func sources(given variables: [String: String]) -> [String] {
        guard self.obeysSources else { return [] }
        let settings = self.settings
        let own = variables.filter { name, _ in
            name.lowercased().hasPrefix("npm_config_") || settings.contains { $0.contains("${\(name)}") }
        }
        return settings + own.map { "\($0.key)=\($0.value)" }.sorted()
    }

    /// npm prefers the daemon's variable to the project's `.npmrc`, unless that variable is empty.
    private func withoutNodesRegistry(_ variables: [String: String]) -> [String: String] {
        let isRegistry: (String) -> Bool = { $0.lowercased() == "npm_config_registry" }
        let isNamed = self.settings.contains { line in
            line.filter { !$0.isWhitespace }.hasPrefix("registry=") && !line.contains("//registry.npmjs.org")
        }
        guard self.obeysSources, isNamed || variables.keys.contains(where: isRegistry) else { return variables }
        return variables.merging(Secrets.environment.keys.filter(isRegistry).map { ($0, "") }) { own, _ in own }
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

    /// Nil if the version has no such file.
    private func rewrite(_ name: String, _ change: (JSONObject) -> JSONObject) throws -> JSONObject? {
        let path = self.installation.directory + "/" + name
        guard let bytes = FileManager.default.contents(atPath: path) else { return nil }
        guard let members = (try? JSON.decode(JSONValue.self, from: bytes))?.object else {
            throw MeshError(.invalidArgument, "\(name) is not a JSON object")
        }
        let changed = change(members)
        if changed != members { try Data(JSON.encode(JSONValue.object(changed))).write(to: URL(filePath: path)) }
        return changed
    }

    private static func withoutSDK(_ manifest: JSONObject) -> JSONObject {
        var manifest = manifest
        for list in self.lists + ["devDependencies"] {
            if let names = manifest[list]?.object { manifest[list] = .object(names.filter { $0.key != self.sdk }) }
        }
        return manifest
    }
}
