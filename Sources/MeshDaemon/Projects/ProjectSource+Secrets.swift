internal import MeshAPI
internal import MeshCore
internal import MeshGateway

extension ProjectSource {
    /// The texts to redact, by the names of the variables that have any.
    func secrets(among variables: [String: String]) -> [String: [String]] {
        var secrets: [String: [String]] = [:]
        for (name, value) in variables where !value.isEmpty && self.plain?.contains(name) != true {
            let isMarked = self.secret?.contains(name) == true && value.utf8.count >= Credentials.bytesMin
            let found = isMarked ? [value] : Credentials.found(in: value, named: name)
            if !found.isEmpty { secrets[name] = found + found.flatMap(Credentials.parts) }
        }
        return secrets
    }

    /// Refuses a variable that is marked as secret, and would not be redacted.
    func checkSecrets(among variables: [String: String]) throws(MeshError) {
        for name in self.secret ?? [] {
            let subject = "variables.secret names '\(name.prefix(64))'"
            guard self.plain?.contains(name) != true else {
                throw MeshError(
                    .invalidArgument, "\(subject), and so does variables.plain", hint: "remove it from one of them")
            }
            guard let value = variables[name] else {
                throw MeshError(
                    .invalidArgument, "\(subject), which is no variable of this deploy",
                    hint: nearest(to: name, among: variables.keys.sorted()).map { "did you mean '\($0)'?" }
                        ?? "pass it with --env-file, or remove it from the list")
            }
            guard value.isEmpty || value.utf8.count >= Credentials.bytesMin else {
                throw MeshError(
                    .invalidArgument, "\(subject), whose value is too short to be redacted",
                    hint: "give it at least \(Credentials.bytesMin) bytes, or remove it from the list")
            }
        }
    }
}
