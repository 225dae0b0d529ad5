package import MeshAPI

extension AgentError {
    /// For a value that code would get with `[redacted]` in place of a secret.
    package static func secret(in subject: String) -> AgentError {
        AgentError(
            .invalidOutput, "\(subject) contains a secret, which the mesh does not record",
            hint: "leave the secret out, and read it inside the step that uses it")
    }
}
