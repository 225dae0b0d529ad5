internal import FoundationEssentials
package import MeshAPI
internal import MeshRuns

/// A text in which `${NAME}` and `${NAME:-DEFAULT}` were replaced by variables of the daemon, and `$${` by `${`.
///
/// Names are in capitals. A name that is not set stays as it is written, since a definition may mean that text.
package struct VariableExpansion {
    private(set) var text = ""
    /// What the variables have contributed, without surrounding white space.
    private(set) var values: [String] = []
    /// About the names that stay. They lack their subject.
    private(set) var warnings: [String] = []

    /// The names in `${secret:NAME}`.
    private(set) var secretNames: [String] = []
    private let secrets: [String: String]

    /// `secrets` are the values of stored secrets by their names. Only a header has them.
    init(_ written: String, secrets: [String: String] = [:]) {
        self.secrets = secrets
        var rest = written[...]
        while let start = rest.firstRange(of: "${"), let end = rest[start.upperBound...].firstIndex(of: "}") {
            let before = rest[..<start.lowerBound]
            let inner = rest[start.upperBound..<end]
            let value = before.hasSuffix("$") ? "{\(inner)}" : self.value(of: inner) ?? "${\(inner)}"
            self.text += before + value
            rest = rest[end...].dropFirst()
        }
        self.text += rest
    }

    private mutating func value(of reference: Substring) -> String? {
        if let name = SecretReference.name(in: "${\(reference)}") {
            self.secretNames.append(name)
            return self.secrets[name]
        }
        let parts = reference.split(separator: ":-", maxSplits: 1, omittingEmptySubsequences: false)
        let name = String(parts[0])
        guard name.isIdentifier(bytesMax: 128, punctuation: "_"), name == name.uppercased() else { return nil }
        guard !Secrets.meshVariables.contains(name) else {
            self.warnings.append("gets the text ${\(name)}, since that is a secret of the mesh; use an API key")
            return nil
        }
        let value = ProcessInfo.processInfo.environment[name]
        if parts.count == 2, value?.isEmpty != false { return String(parts[1]) }
        guard let value else {
            self.warnings.append(
                "gets the text ${\(name)}, since the variable \(name) is not set on this node; "
                    + "provide it to the daemon, or write $${\(name)} for the text")
            return nil
        }
        var trimmed = value.drop(while: \.isWhitespace)
        while trimmed.last?.isWhitespace == true { trimmed.removeLast() }
        self.values.append(String(trimmed))
        return value
    }

    /// For an entry of `spec.tools`.
    package static func warnings(ofTool tool: JSONValue) -> [String] {
        let texts = ["environment", "headers"].flatMap { (tool[$0]?.object?.dictionary ?? [:]).values }
        return Set(texts.flatMap { VariableExpansion($0.text).warnings }).sorted().map {
            "the tool '\(tool["name"]?.text ?? "")' \($0)"
        }
    }
}

extension String {
    /// The step that is executing gets the warnings.
    func expandingVariables(of subject: String = "the tool", secrets: [String: String] = [:]) -> VariableExpansion {
        let expansion = VariableExpansion(self, secrets: secrets)
        for warning in expansion.warnings { StepActivity.current?.warn("\(subject) \(warning)") }
        return expansion
    }
}
