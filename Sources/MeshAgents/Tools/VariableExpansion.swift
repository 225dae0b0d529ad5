internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore

extension String {
    /// Replaces `${NAME}` and `${NAME:-DEFAULT}` by a variable of the daemon, and `$${` by `${`. Names are in capitals.
    ///
    /// The error's message lacks its subject.
    func expandingVariables() throws(AgentError) -> String {
        var (result, rest) = ("", self[...])
        while let start = rest.firstRange(of: "${"), let end = rest[start.upperBound...].firstIndex(of: "}") {
            let (before, inner) = (rest[..<start.lowerBound], rest[start.upperBound..<end])
            let parts = inner.split(separator: ":-", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(parts[0])
            rest = rest[end...].dropFirst()
            if before.hasSuffix("$") {
                result += "\(before){\(inner)}"
            } else if name.isIdentifier(bytesMax: 128, punctuation: "_"), name == name.uppercased() {
                result += "\(before)\(try Self.variable(name, default: parts.dropFirst().first))"
            } else {
                result += "\(before)${\(inner)}"
            }
        }
        return result + rest
    }

    private static func variable(_ name: String, default fallback: Substring?) throws(AgentError) -> String {
        guard !["MESHNODE_TOKEN", "MESHNODE_ADMIN_TOKEN"].contains(name) else {
            throw AgentError(
                .toolAPIKeyMissing, "must not be given \(name), a secret of the mesh", hint: "use an API key")
        }
        let value = ProcessInfo.processInfo.environment[name]
        if let fallback, value?.isEmpty != false { return String(fallback) }
        guard let value else {
            throw AgentError(
                .toolAPIKeyMissing, "needs the variable \(name), which is not set on this node",
                hint: "provide it to the daemon of every node that may run the agent, or write $${\(name)} for the text"
            )
        }
        return value
    }
}

extension ActorDefinition.Exec {
    func expandingVariables() throws(AgentError) -> Self {
        var exec = self
        exec.environment = []
        for label in self.environment {
            exec.environment.append(Label(label.key, try label.value.expandingVariables()))
        }
        return exec
    }
}
