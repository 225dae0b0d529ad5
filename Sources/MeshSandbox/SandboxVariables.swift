internal import MeshAPI
package import MeshDocuments
internal import MeshRuns

/// The `environment` of `run_code`. A model's code can read it, so it takes only plain texts that are no credentials.
package struct SandboxVariables: Sendable {
    private static let bytesMax = 16 << 10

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
            guard !value.contains("${"), Credentials.found(in: value, named: name).isEmpty else {
                throw fields.error(
                    "environment",
                    "cannot give a secret or a node's variable to a model's code, as \(name.prefix(64)) would",
                    hint: "write a plain text, and name a credential as ${secret:NAME} in the headers of a network rule"
                )
            }
        }
    }
}
