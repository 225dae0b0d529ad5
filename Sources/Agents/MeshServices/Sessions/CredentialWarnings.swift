internal import MeshWorkspaces

/// Names the files of a base that may hold credentials. It never quotes them.
package enum CredentialWarnings {
    private static let countMax = 20
    private static let configBytesMax = 64 << 10
    private static let exampleEndings = [".example", ".sample", ".template", ".dist"]

    static func about(_ files: Manifest, of agent: String, reading reader: PackReader) async throws -> [String] {
        var found: [String] = []
        for path in files.paths(where: { Self.isEnvironment($0.name) || $0.name == "config" && $0.isOfGit }) {
            guard let entry = files[path], entry.size > 0 else { continue }
            if Self.isEnvironment(path.name) {
                found.append("\(path), which may hold secrets")
            } else if Self.hasCredential(try await reader.read(entry, bytesMax: Self.configBytesMax)) {
                found.append("the credentials in \(path)")
            }
        }
        let more = found.count > Self.countMax ? ["\(found.count - Self.countMax) more such files"] : []
        return (found.prefix(Self.countMax) + more).map { "everyone who may call \(agent) can read \($0)" }
    }

    package static func isEnvironment(_ name: String) -> Bool {
        name.hasSuffix(".env") || name.hasPrefix(".env.") && !Self.exampleEndings.contains { name.hasSuffix($0) }
    }

    /// In a URL for HTTP, a token may also stand in place of the user's name.
    package static func hasCredential(_ config: [UInt8]) -> Bool {
        String(decoding: config, as: UTF8.self).lowercased().split(whereSeparator: \.isNewline).contains { line in
            let key = line.prefix { $0 != "=" }.filter { !$0.isWhitespace }
            let parts = line.split(separator: "/")
            return ["extraheader", "password", "token"].contains { key.hasSuffix($0) } || line.contains("password=")
                || zip(parts, parts.dropFirst()).contains { scheme, host in
                    (scheme.hasSuffix("http:") || scheme.hasSuffix("https:")) && host.contains("@")
                }
        }
    }
}
