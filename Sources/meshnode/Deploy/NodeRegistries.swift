internal import MeshDaemon

/// Compares the registries that a file names with those that npm or pnpm will use on a node, scope by scope.
struct NodeRegistries {
    static let files = [".npmrc", ".yarnrc", ".yarnrc.yml", "pnpm-workspace.yaml", "bunfig.toml"]

    /// What the deployed files and the variables tell the node's installer.
    let used: RegistrySettings
    let variables: [String: String]
    /// The packages that the node asks a registry for.
    let names: Set<String>
    let developmentNames: [String]
    /// The text of the locks that do not tell the node where a package comes from.
    let lock: String

    /// Reads one of `files`. Nil if it may name a registry but cannot be parsed.
    static func read(_ name: String, text: String) -> RegistrySettings? {
        switch name {
        case ".npmrc": return RegistrySettings(npmrc: text)
        case ".yarnrc": return RegistrySettings(yarnrc: text)
        case "bunfig.toml":
            var settings = RegistrySettings()
            // A registry is a URL, or a table with the key `url`.
            for (keys, url) in TOMLValues(text).below("install") {
                let path = keys.last == "url" ? Array(keys.dropLast()) : keys
                if path == ["registry"] { settings.urls[""] = url }
                if path.count == 2, path[0] == "scopes" { settings.urls["@" + path[1].trimmingPrefix("@")] = url }
            }
            return settings
        default: return RegistrySettings(yaml: text)
        }
    }

    /// The URLs of a file whose packages a node would take from another registry.
    ///
    /// - Parameter isRead: whether the project's own tool reads the file. If not, the file still shows that a scope is
    ///   private, unless the project assigns that scope itself.
    func unused(of named: RegistrySettings, isRead: Bool) -> [String] {
        let direct = Set(self.names.map(Self.scope))
        let asked = Set(direct.map { self.address(self.used.url(for: $0)) })
        let development = Set(self.developmentNames.map(Self.scope))
        return named.urls.sorted { $0.key < $1.key }.filter { scope, url in
            let address = self.address(url)
            guard self.address(self.used.url(for: scope)) != address else { return false }
            if scope.isEmpty { return isRead && asked != [address] }
            guard isRead || self.used.urls[scope] == nil else { return false }
            // A package may depend on one of another scope. A lock shows that, and a shared registry suggests it.
            let isIndirect = self.lock.isEmpty ? asked.contains(address) : self.lock.contains(scope + "/")
            return direct.contains(scope) || isIndirect && !development.contains(scope)
        }.map(\.value)
    }

    private func address(_ url: String?) -> String? {
        url.map { PackageLists.address(of: RegistrySettings.expand($0, with: self.variables)) }
    }

    private static func scope(of name: String) -> String {
        name.hasPrefix("@") ? String(name.prefix { $0 != "/" }) : ""
    }
}
