internal import MeshAPI
internal import MeshCore

/// Runs the tool that has made a version's lock: npm or pnpm.
struct NodeInstaller {
    private static let quiet = ["--no-audit", "--no-fund", "--no-update-notifier"]
    private static let npmOptions = ["--omit=dev"] + Self.quiet

    let installation: Installation
    let manifest: NodeManifest
    let variables: [String: String]

    /// Returns the notes for the person who deploys.
    func install() async throws -> [String] {
        guard let lock = self.manifest.lock else {
            try await self.run(["npm", "install"] + Self.npmOptions)
            return ["npm installs package.json, without a lock"]
        }
        guard lock == NodeManifest.pnpmLock else {
            return try await self.obey(
                lock, with: "npm", ["npm", "ci"] + Self.npmOptions, staleIf: "npm help ci",
                then: ["npm", "install"] + Self.npmOptions)
        }
        guard let pnpm = try await self.pnpm() else {
            try await self.run(["npm", "install"] + Self.npmOptions)
            return [
                "npm installs package.json",
                Installation.warning
                    + "\(lock) is not obeyed, since the node has no pnpm and its registry gave none; install pnpm there",
            ]
        }
        let command = [
            pnpm, "install", "--prod", "--store-dir", self.installation.temporary + "/store",
            "--config.manage-package-manager-versions=false", "--config.update-notifier=false",
            "--config.confirm-modules-purge=false", "--reporter=append-only", "--use-stderr",
        ]
        return try await self.obey(
            lock, with: "pnpm", command + ["--frozen-lockfile"], staleIf: "--no-frozen-lockfile",
            then: command + ["--no-frozen-lockfile"])
    }

    private func obey(_ lock: String, with tool: String, _ exact: [String], staleIf sign: String, then loose: [String])
        async throws -> [String]
    {
        let note = "\(tool) installs \(lock)"
        guard let failure = try await self.installation.attempt(exact, variables: self.variables) else { return [note] }
        guard failure.output.contains(sign) else { throw failure.error }
        try await self.run(loose)
        return [
            note,
            Installation.warning
                + "\(lock) does not match package.json, so each node chooses some versions itself; run '\(tool) install'",
        ]
    }

    /// The node's own if it reads this lock, or else one from the registry.
    private func pnpm() async throws -> String? {
        let format = self.manifest.pnpmLines.first?.drop { !$0.isNumber }.first
        let majors = format == "5" ? ["7"] : format == "6" ? ["8"] : ["10", "9", "11"]
        let own = try? await self.installation.run(["pnpm", "--version"], variables: [:], in: "/")
        if majors.contains(where: { own?.hasPrefix($0 + ".") == true }) { return "pnpm" }
        let named = self.manifest.fields["packageManager"]?.string?.prefix { $0 != "+" }
        let package = named.flatMap { $0.hasPrefix("pnpm@") ? String($0) : nil } ?? "pnpm@" + majors[0]
        let place = self.installation.temporary + "/pnpm"
        let command = ["npm", "install", "--prefix", place, "--fetch-retries=0", package] + Self.quiet
        let failure = try await self.installation.attempt(command, variables: self.variables)
        return failure == nil ? place + "/node_modules/.bin/pnpm" : nil
    }

    private func run(_ command: [String]) async throws {
        try await self.installation.run(command, variables: self.variables)
    }
}
