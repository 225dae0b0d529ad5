internal import MeshAPI

/// Hides secrets in a text that a tool is about to cut. The step redacts the result too, but would not recognize half a secret.
enum ToolSecrets {
    /// An optimized build crashes when it binds a task-local value that is itself a function.
    struct Team: Sendable {
        let redactor: @Sendable () -> Redactor
    }

    /// Set while a tool's step runs.
    @TaskLocal static var ofTeam: Team?

    /// Empty if there are no secrets.
    static var redactors: [Redactor] {
        [Secrets.freshRedactor, Self.ofTeam?.redactor() ?? Redactor()].filter { !$0.isEmpty }
    }

    static func redact(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        Self.redactors.reduce(Array(bytes)) { $1.redact($0) }
    }
}
