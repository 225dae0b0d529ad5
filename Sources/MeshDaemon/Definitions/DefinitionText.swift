internal import Glibc
internal import MeshAPI
internal import MeshCore

/// Tells definitions from data files and from other products' files, without parsing YAML, which may be a template.
enum DefinitionText {
    private static let groups = ["meshnode", "astromesh"]
    private static let kinds = ["Actor", "Agent", "Flow", "Model", "Worker", "Schedule"]

    /// A quick look, since a watched directory may have large data files. It cannot read UTF-16, which has zero bytes.
    static func mayBeDefinition(_ bytes: [UInt8]) -> Bool {
        let text = String(decoding: bytes, as: UTF8.self)
        for key in ["apiVersion", "kind:"] {
            // Both strings last for the call, and the result is not read.
            if unsafe strstr(text, key) != nil { return true }
        }
        return bytes.prefix(8).contains(0)
    }

    /// One of `apiVersion` and `kind` is enough, so that a typo in the other is reported.
    static func isDefinition(_ text: String) -> Bool {
        let lines = text.trimmingPrefix("\u{FEFF}").split(whereSeparator: \.isNewline)
            .filter { !$0.drop(while: \.isWhitespace).hasPrefix("#") }
        let json = lines.first?.hasPrefix("{") == true ? try? JSON.decode(JSONValue.self, from: text.utf8) : nil
        let values: (String) -> [String] = { key in
            if let json { return [json[key]?.text].compactMap(\.self) }
            return lines.filter { $0.hasPrefix(key + ":") }.map { line in
                line.dropFirst(key.count + 1).split { " \t\"'".contains($0) }.first.map(String.init) ?? ""
            }
        }
        let versions = values("apiVersion")
        let hasKind = values("kind").contains(where: Self.kinds.contains)
        guard !versions.isEmpty else {
            // It may be indented, in flow style, or among the sources that `meshnode get` prints.
            let named = lines.filter { $0.contains("apiVersion") }
            return hasKind || named.contains { line in Self.groups.contains { line.contains($0 + "/") } }
        }
        return versions.contains { version in
            let group = version.lowercased().prefix { $0 != "/" }
            let isOwn = Self.groups.contains { group.hasPrefix($0) }
            // The groups of Kubernetes' extensions are domains, and some have a kind Agent or Schedule.
            return isOwn || !group.contains(".") && (hasKind || nearest(to: String(group), among: Self.groups) != nil)
        }
    }
}
