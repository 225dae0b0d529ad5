internal import MeshAPI
package import MeshDocuments
internal import MeshRuns

/// The `environment` of `run_code`. A model's code can read it, so it takes only plain texts that are no credentials.
package struct SandboxVariables: Sendable {
    private static let bytesMax = 16 << 10
    /// With a number, these give git a setting.
    private static let gitKey = "GIT_CONFIG_KEY_"
    private static let gitValue = "GIT_CONFIG_VALUE_"

    package let values: [String: String]

    package init(in fields: FieldReader?) throws {
        self.values = try fields?.optional("environment") ?? [:]
        guard let fields else { return }
        guard JSON.encode(JSONValue(encoding: self.values)).count <= Self.bytesMax else {
            throw fields.error("environment", "has more than \(Self.bytesMax >> 10) KiB", hint: "use a file in 'read'")
        }
        for (name, value) in self.values.sorted(by: <) {
            guard name.first?.isNumber == false, !name.contains("="), !(name + value).utf8.contains(0) else {
                throw fields.error("environment", "cannot set the variable '\(name.prefix(64))'")
            }
            guard !value.contains("${"), !self.hasCredential(value, named: name) else {
                throw fields.error(
                    "environment",
                    "cannot give a secret or a node's variable to a model's code, as \(name.prefix(64)) would",
                    hint: "write a plain text, and name a credential as ${secret:NAME} in the headers of a network rule"
                )
            }
            if name.hasPrefix(Self.gitKey) { try self.checkGitSetting(name.trimmingPrefix(Self.gitKey), in: fields) }
        }
    }

    private func hasCredential(_ value: String, named name: String) -> Bool {
        var found = Credentials.found(in: value, named: name)
        if name.hasPrefix(Self.gitKey) {
            // A URL stands between the section and the name, as in url.BASE.insteadOf.
            let middle = value.split(separator: ".", omittingEmptySubsequences: false).dropFirst().dropLast()
            found += Credentials.found(inURL: middle.joined(separator: "."))
        } else if name.hasPrefix(Self.gitValue) {
            let key = self.values[Self.gitKey + name.trimmingPrefix(Self.gitValue)]?.lowercased() ?? ""
            let header = String(value.prefix { $0 != ":" })
            if key.hasSuffix(".extraheader") { found += Credentials.found(inHeader: value, named: header) }
            if key.hasPrefix("credential."), value.contains("password=") { return true }
        }
        return !found.isEmpty
    }

    /// git would ignore a setting beyond the count, and every command of git would fail for one without a value.
    private func checkGitSetting(_ number: Substring, in fields: FieldReader) throws {
        let count = self.values["GIT_CONFIG_COUNT"].flatMap { Int($0) } ?? 0
        guard let index = Int(number), index >= 0, index < count, self.values[Self.gitValue + number] != nil else {
            throw fields.error(
                "environment", "has \(Self.gitKey)\(number.prefix(16)), which git would not use",
                hint:
                    "number the keys from 0, give each its \(Self.gitValue)N, and set GIT_CONFIG_COUNT to their number")
        }
    }
}
