internal import MeshDocuments

/// The registries that the settings of npm, pnpm or Yarn assign to packages. Comments and credentials assign none.
package struct RegistrySettings {
    /// The URLs as they are written, by scope, such as `@team`. The default registry has the empty scope.
    package var urls: [String: String] = [:]

    package init() {}

    /// Reads an `.npmrc` as npm does: the last line for a key wins, and the keys in a section do not count.
    package init(npmrc text: String) {
        for line in text.trimmingPrefix("\u{FEFF}").split(whereSeparator: \.isNewline) {
            if line.hasPrefix("["), line.last(where: { !$0.isWhitespace }) == "]" { break }
            let parts = line.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(Self.unquoted)
            if parts.count == 2 { self.set(parts[0], to: parts[1]) }
        }
    }

    /// Reads the `.yarnrc` of Yarn 1, where `--install.registry` is a default for that flag.
    package init(yarnrc text: String) {
        var flag: String?
        for line in text.split(whereSeparator: \.isNewline) {
            let words = line.split { " \t\"'".contains($0) }.filter { $0 != ":" }.map(String.init)
            guard words.count > 1 else { continue }
            let key = words[0].hasSuffix(":") ? String(words[0].dropLast()) : words[0]
            if ["--registry", "--install.registry", "--*.registry"].contains(key) { flag = words[1] }
            self.set(key, to: words[1])
        }
        if let flag { self.urls[""] = flag }
    }

    /// Reads a `.yarnrc.yml` or a `pnpm-workspace.yaml`. Nil if the text may name a registry but cannot be parsed.
    package init?(yaml text: String) {
        let lines = text.lowercased().split(whereSeparator: \.isNewline)
        guard lines.contains(where: { $0.prefix { $0 != "#" }.contains("registr") }) else { return }
        guard let parts = try? DocumentParser.parse(Array(text.utf8)) else { return nil }
        guard let top = parts.first?.document else { return }
        self.urls[""] = (top.scalar(at: ["npmRegistryServer"]) ?? top.scalar(at: ["registry"]))?.text
        for scope in Self.fields("npmScopes", of: top) {
            self.urls["@" + scope.key.trimmingPrefix("@")] = scope.value.scalar(at: ["npmRegistryServer"])?.text
        }
        for entry in Self.fields("registries", of: top) {
            if let url = entry.value.scalar(at: [])?.text { self.urls[entry.key == "default" ? "" : entry.key] = url }
            // Since pnpm 11.23, the key may be the URL.
            guard case .mapping(let fields) = entry.value.content,
                case .sequence(let scopes)? = fields.first(where: { $0.key == "scopes" })?.value.content
            else { continue }
            for scope in scopes.compactMap({ $0.scalar(at: [])?.text }) {
                self.urls[scope == "@" ? "" : scope] = entry.key
            }
        }
    }

    /// npm ignores a variable that is empty.
    package init(variables: [String: String]) {
        for (name, value) in variables.sorted(by: { $0.key < $1.key })
        where name.lowercased().hasPrefix("npm_config_") && !value.isEmpty {
            self.set(String(name.lowercased().dropFirst("npm_config_".count)), to: value)
        }
    }

    package func overridden(by other: Self) -> Self {
        var merged = self
        merged.urls.merge(other.urls) { $1 }
        return merged
    }

    /// The registry that serves a scope. Nil if that is the node's default registry.
    package func url(for scope: String) -> String? { self.urls[scope] ?? self.urls[""] }

    /// Replaces each `${NAME}` that has a value or a default.
    package static func expand(_ text: String, with variables: [String: String]) -> String {
        let pieces = text.split(separator: "${", omittingEmptySubsequences: false)
        return pieces.dropFirst().reduce(String(pieces.first ?? "")) { done, piece in
            guard let end = piece.firstIndex(of: "}") else { return done + "${" + piece }
            let parts = piece[..<end].split(separator: "-", maxSplits: 1).map(String.init)
            let value = parts.first.flatMap { variables[$0.filter { !":?".contains($0) }] }
            guard let found = ([value ?? ""] + parts.dropFirst()).first(where: { !$0.isEmpty }) else {
                return done + "${" + piece
            }
            return done + found + piece[end...].dropFirst()
        }
    }

    private mutating func set(_ key: String, to url: String) {
        guard key == "registry" || key.hasPrefix("@") && key.hasSuffix(":registry") else { return }
        self.urls[String(key.dropLast(":registry".count))] = url.isEmpty ? nil : url
    }

    /// A comment ends a key or a value, unless that is in quotes.
    private static func unquoted(_ text: Substring) -> String {
        func trimmed(_ text: Substring) -> String {
            String(text.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
        }
        let whole = trimmed(text)
        if let quote = whole.first, "\"'".contains(quote), whole.last == quote {
            return String(whole.dropFirst().dropLast())
        }
        return trimmed(whole.prefix { !"#;".contains($0) })
    }

    private static func fields(_ key: String, of top: Document) -> [Document.Field] {
        guard case .mapping(let all) = top.content,
            case .mapping(let fields)? = all.first(where: { $0.key == key })?.value.content
        else { return [] }
        return fields
    }
}
