internal import FoundationEssentials
package import MeshAPI
internal import MeshRuns

/// A text in which `${NAME}` and `${NAME:-DEFAULT}` were replaced by variables of the daemon, and `$${` by `${`.
///
/// Names are in capitals. Any other text in braces stays as it is written.
package struct VariableExpansion {
    private(set) var text = ""
    /// What the variables have contributed, without surrounding white space.
    private(set) var values: [String] = []
    /// The names that have no value on this node. While there is one, `text` must not be used.
    private var missing: [String] = []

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
            self.missing.append(name)
            return nil
        }
        let value = ProcessInfo.processInfo.environment[name]
        if parts.count == 2, value?.isEmpty != false { return String(parts[1]) }
        guard let value else {
            self.missing.append(name)
            return nil
        }
        var trimmed = value.drop(while: \.isWhitespace)
        while trimmed.last?.isWhitespace == true { trimmed.removeLast() }
        self.values.append(String(trimmed))
        return value
    }

    /// One for each name without a value. They lack their subject.
    var warnings: [String] {
        self.missing.map(Self.lack).map { "needs \($0.cause); \($0.fix)" }
    }

    /// Throws if a name has no value. Only the model gets a tool's error, so the run gets a warning too.
    func check(_ place: String, failingWith code: AgentError.Code) throws(AgentError) {
        guard let lack = self.missing.first.map(Self.lack) else { return }
        let message = "\(place) names \(lack.cause)"
        StepActivity.current?.warn(message)
        throw AgentError(code, message, hint: lack.fix)
    }

    private static func lack(of name: String) -> (cause: String, fix: String) {
        if Secrets.meshVariables.contains(name) {
            return ("${\(name)}, which is a secret of the mesh", "use an API key")
        }
        return (
            "${\(name)}, which is not set on this node",
            "provide it to the daemon, give it a default with ${\(name):-}, or write $${\(name)} for the text"
        )
    }

    /// For an entry of `spec.tools`.
    package static func warnings(ofTool tool: JSONValue) -> [String] {
        let texts = ["environment", "headers"].flatMap { (tool[$0]?.object?.dictionary ?? [:]).values }
        return Set(texts.flatMap { VariableExpansion($0.text).warnings }).sorted().map {
            "the tool '\(tool["name"]?.text ?? "")' \($0)"
        }
    }
}
