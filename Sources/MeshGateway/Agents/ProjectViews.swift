package import MeshAPI
package import MeshRuns

/// What `meshnode deploy` has found in a directory.
package struct ProjectSource: Codable, Sendable {
    package struct Worker: Codable, Sendable {
        /// For people.
        package var name: String
        /// That of a `kind: Worker`.
        package var spec: JSONValue

        package init(name: String, spec: JSONValue) {
            self.name = name
            self.spec = spec
        }

        private enum CodingKeys: String, CodingKey { case name, spec }
    }

    package static let archiveBytesMax = 100 << 20

    /// The digest of the archive.
    package var code: String
    /// In a file's `directory`, `/` is the top of the project.
    package var files: [DefinitionFiles.File]
    package var workers: [Worker] = []
    /// The variables that hold the keys of the models which the code names.
    package var keys: [String] = []
    /// For the workers. Nil keeps those of the current version.
    package var variables: [String: String]?
    /// The names of variables that are secrets, and of those that are not, whatever they look like.
    package var secret: [String]?
    package var plain: [String]?
    /// Whether the archive's uv workspace names a source of its packages. It is a part of the version's digest.
    package var needsWorkspace: Bool?

    package init(code: String, files: [DefinitionFiles.File]) {
        self.code = code
        self.files = files
    }

    private enum CodingKeys: String, CodingKey {
        case code, files, workers, keys, variables, secret, plain
        case needsWorkspace = "needs_workspace"
    }
}

/// A version that a command wants to make the current one. The command sends this back until that has happened.
package struct ProjectSwitch: Codable, Sendable {
    package var version: String
    /// The project's count of switches when the command began.
    package var serial: Int
    package var began = wallTime(wallClock())
    package var isRollback = false
    /// A rollback goes on although an actor's earlier code cannot read its states.
    package var isForced: Bool?
    package var needsCode = false
    /// The names of the workers' variables.
    package var variables: [String] = []
    /// The names of those that are redacted, in whole or in part.
    package var secrets: [String]?
    /// The names of the variables that a rollback changes, adds or removes.
    package var reverted: [String]?

    package init(version: String, serial: Int) {
        self.version = version
        self.serial = serial
    }

    private enum CodingKeys: String, CodingKey {
        case version, serial, began, variables, secrets, reverted
        case isRollback = "rollback"
        case isForced = "force"
        case needsCode = "needs_code"
    }
}

package struct SwitchProgress: Codable, Sendable {
    package enum State: String, Codable, Sendable { case waiting, switched, unchanged, failed }

    package var state: State
    /// What it waits for, what has changed, or why it has failed.
    package var lines: [String]
    package var warnings: [String] = []

    package init(_ state: State, _ lines: [String] = []) {
        self.state = state
        self.lines = lines
    }
}

/// One version of a project, as the API shows it.
package struct DeployView: Codable, Sendable {
    package enum State: String, Codable, Sendable {
        case current, starting, earlier
        case rolledBack = "rolled_back"
    }

    package var project: String
    package var version: String
    package var state: State
    @Nullable package var deployed: String?
    /// Its attached processes.
    package var workers = 0
    package var open = 0
    package var stalled = 0

    package init(project: String, version: String, state: State) {
        self.project = project
        self.version = version
        self.state = state
    }
}
