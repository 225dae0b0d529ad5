package import MeshCore

extension AgentError {
    /// The error of a message to an actor, as its sender gets it.
    ///
    /// A refusal has the handler's own code. Any other error has the mesh's, and the handler's code is in its details.
    package init(ofMessage error: MeshError) {
        self.init(error.code.rawValue, error.message, hint: error.hint)
        guard let cause = error.cause else { return }
        var details = (try? JSON.decode(JSONValue.self, from: cause.details.utf8))?.object
        if cause.isRefusal {
            self.code = cause.code
        } else {
            details = details ?? [:]
            details?["code"] = .string(cause.code)
        }
        self.details = details.map { .object($0) }
    }
}
