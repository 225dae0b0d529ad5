internal import MeshAPI
internal import MeshEngine

/// Hides secrets in a text that a tool is about to cut. The step redacts the result too, but would not recognize half a secret.
enum ToolSecrets {
    /// Set while a tool works on a workspace, which also knows the secrets of the run's team.
    @TaskLocal static var workspace: Workspace?

    static func redact(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        (Self.workspace?.redactors ?? [Secrets.freshRedactor]).reduce(Array(bytes)) { $1.redact($0) }
    }
}
