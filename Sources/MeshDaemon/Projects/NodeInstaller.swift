internal import MeshAPI
internal import MeshCore

/// Runs the tool that has made a version's lock: npm or pnpm.
struct NodeInstaller {
    private static let quiet = ["--no-audit", "--no-fund", "--no-update-notifier"]
    private static let npmOptions = ["--omit=dev"] + Self.quiet

    let installation: Installation
    let manifest: NodeManifest
    let variables: [String: String]
    let check: RegistryCheck

    /// Returns the notes for the person who deploys. `isFallback` means that npm has replaced pnpm.
    func install() async throws -> (notes: [String], isFallback: Bool) {
        guard let lock = self.manifest.lock else {
            try await self.resolve(["npm", "install"] + Self.npmOptions)
            return (["npm installs package.json, without a lock"], false)
        }
        guard lock == NodeManifest.pnpmLock else {
            let notes = try await self.obey(
                lock, with: "npm", ["npm", "ci"] + Self.npmOptions, staleIf: "npm help ci",
                then: ["npm", "install"] + Self.npmOptions)
            return (notes, false)
        }
        guard let pnpm = try await self.pnpm() else { return (try await self.replacePnpm(), true) }
        let command = [
            pnpm, "install", "--prod", "--store-dir", self.installation.temporary + "/store",
            "--config.manage-package-manager-versions=false", "--config.update-notifier=false",
            "--config.confirm-modules-purge=false", "--reporter=append-only", "--use-stderr",
        ]
        let notes = try await self.obey(
            lock, with: "pnpm", command + ["--frozen-lockfile"], staleIf: "--no-frozen-lockfile",
            then: command + ["--no-frozen-lockfile"])
        return (notes + self.warningsOfIgnoredBuilds, false)
    }

    private func replacePnpm() async throws -> [String] {
        let cause = "the node has no pnpm and its registry gave none"
        // npm would ask the registry for a sibling.
        guard !self.manifest.pnpmLines.contains(where: { $0.contains("version: link:") }) else {
            throw MeshError(
                .handlerFailed, "\(NodeManifest.pnpmLock) links packages of the project, but \(cause)",
                hint: "install pnpm there")
        }
        try await self.resolve(["npm", "install"] + Self.npmOptions)
        return [
            "npm installs package.json",
            Installation.mismatch + "\(NodeManifest.pnpmLock) is not obeyed, since \(cause); install pnpm there",
        ]
    }

    /// Since version 10, pnpm runs only the install scripts that the project allows. The file is JSON or YAML.
    private var warningsOfIgnoredBuilds: [String] {
        let lines = NodeManifest.lines("node_modules/.modules.yaml", in: self.installation.directory)
        let entries = lines.drop { !$0.contains("ignoredBuilds") }.dropFirst().prefix { line in
            line.hasPrefix("    \"") || line.hasPrefix("  - ")
        }
        let names: [String] = entries.map { entry in String(entry.dropFirst(4).filter { !"\"',".contains($0) }) }
        guard !names.isEmpty else { return [] }
        let list = names.joined(separator: ", ")
        return [Installation.warning + "pnpm has not run the install scripts of \(list); run 'pnpm approve-builds'"]
    }

    private func obey(_ lock: String, with tool: String, _ exact: [String], staleIf sign: String, then loose: [String])
        async throws -> [String]
    {
        let note = "\(tool) installs \(lock)"
        guard let failure = try await self.installation.attempt(exact, variables: self.variables) else { return [note] }
        guard failure.output.contains(sign) else { throw failure.error }
        try await self.resolve(loose)
        return [
            note,
            Installation.mismatch
                + "\(lock) does not match package.json, so each node chooses some versions itself; run '\(tool) install'",
        ]
    }

    /// The node's own if it has the major version that the project names or its lock needs, or else the registry's.
    private func pnpm() async throws -> String? {
        let format = self.manifest.pnpmLines.first?.drop { !$0.isNumber }.first
        var majors = format == "5" ? ["7"] : format == "6" ? ["8"] : ["10", "9", "11"]
        var package = "pnpm@" + majors[0]
        if let named = self.manifest.fields["packageManager"]?.string, named.hasPrefix("pnpm@") {
            package = String(named.prefix { $0 != "+" })
            majors = [String(package.dropFirst("pnpm@".count).prefix { $0 != "." })]
        }
        let own = try? await self.installation.run(["pnpm", "--version"], variables: [:], in: "/")
        if majors.contains(where: { own?.hasPrefix($0 + ".") == true }) { return "pnpm" }
        let place = self.installation.temporary + "/pnpm"
        let command = ["npm", "install", "--prefix", place, "--fetch-retries=1", package] + Self.quiet
        let failure = try await self.installation.attempt(command, variables: self.variables)
        guard failure != nil else { return place + "/node_modules/.bin/pnpm" }
        // Versions 9 to 11 share the lock's format.
        let readsLock = format == "9" && ["9.", "10.", "11."].contains { own?.hasPrefix($0) == true }
        return readsLock ? "pnpm" : nil
    }

    /// Runs a command that chooses versions.
    private func resolve(_ command: [String]) async throws {
        try await self.check.require(of: command[0])
        try await self.installation.run(command, variables: self.variables)
    }
}
