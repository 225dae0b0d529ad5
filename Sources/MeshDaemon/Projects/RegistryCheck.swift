internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore

/// Asks npm or pnpm whether it will use the registries that a version names.
///
/// A tool may not: pnpm 10 ignores a whole `.npmrc` in which one variable is not set.
struct RegistryCheck {
    private static let offline = [
        "npm_config_update_notifier": "false", "npm_config_manage_package_manager_versions": "false",
    ]

    /// The variables with which the tool must run.
    let toolVariables: [String: String]
    private let installation: Installation
    private let named: RegistrySettings

    init(of installation: Installation, isPnpm: Bool, variables: [String: String]) {
        let text: (String) -> String = { NodeManifest.lines($0, in: installation.directory).joined(separator: "\n") }
        func filed(_ settings: RegistrySettings?) -> RegistrySettings {
            var settings = settings ?? RegistrySettings()
            // The node may have a mirror of this registry.
            settings.urls = settings.urls.filter { URL(string: $0.value)?.host() != "registry.npmjs.org" }
            return settings
        }
        let (ofNpm, given) = (filed(RegistrySettings(npmrc: text(".npmrc"))), RegistrySettings(variables: variables))
        let ofPnpm = filed(isPnpm ? RegistrySettings(yaml: text("pnpm-workspace.yaml")) : nil)
        self.installation = installation
        self.named = ofNpm.overridden(by: given).overridden(by: ofPnpm)
        // npm prefers the daemon's variable to the project's `.npmrc`, unless that variable is empty.
        let scopes = Set(ofNpm.overridden(by: given).urls.keys)
        let rivals = Secrets.environment.filter { name, value in
            !scopes.isDisjoint(with: RegistrySettings(variables: [name: value]).urls.keys)
        }
        self.toolVariables = variables.merging(rivals.mapValues { _ in "" }) { own, _ in own }
    }

    /// Call this before the tool chooses versions. A lock that is up to date has the packages' hashes.
    func require(of tool: String) async throws {
        let environment = Secrets.environment.merging(self.toolVariables) { $1 }
        for (scope, url) in self.named.urls.sorted(by: { $0.key < $1.key }) {
            let key = scope.isEmpty ? "registry" : scope + ":registry"
            let wanted = Self.place(RegistrySettings.expand(url, with: environment))
            if await self.ask(tool, for: key).map(Self.place) ?? wanted == wanted { continue }
            // pnpm shows the registries of its workspace's file only under this key, and they win.
            let all = tool == "npm" ? nil : await self.ask(tool, for: "registries", "--json")
            let filed = (try? JSON.decode(JSONValue.self, from: (all ?? "").utf8))?[scope.isEmpty ? "default" : scope]
            if filed?.string.map(Self.place) == wanted || filed == nil && all?.contains("\"\(url)\"") == true {
                continue
            }
            throw MeshError(
                .handlerFailed,
                "\(tool == "npm" ? tool : "pnpm") on this node does not use the project's setting '\(key)', "
                    + "and another registry may have other packages of the same names",
                hint: "name the registry in .npmrc, and set each variable of that file with --env-file")
        }
    }

    /// Nil if the tool does not say. npm shows no URL that contains a password.
    private func ask(_ tool: String, for words: String...) async -> String? {
        let variables = self.toolVariables.merging(Self.offline) { $1 }
        let output = try? await self.installation.run([tool, "config", "get"] + words, variables: variables)
        return output?.filter { !$0.isNewline }
    }

    /// A URL without its credentials, in one spelling.
    private static func place(_ text: String) -> String {
        guard let url = URL(string: text), let host = url.host() else { return text }
        let port = url.port ?? (url.scheme == "https" ? 443 : 80)
        return ([host.lowercased(), String(port)] + url.path().split(separator: "/").map(String.init))
            .joined(separator: "/")
    }
}
