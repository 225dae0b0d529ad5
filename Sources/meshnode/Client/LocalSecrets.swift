internal import FoundationEssentials
internal import MeshAPI
internal import MeshServices
internal import MeshWorkspaces

/// Keeps the credentials of a working copy out of the put of a directory. The SDKs have the same rules.
enum LocalSecrets {
    /// Whether to leave out this file of the directory `top`.
    ///
    /// A repository does not work without its configuration, so one with credentials is refused instead.
    static func leavesOut(_ path: WorkPath, in top: String) throws -> Bool {
        let file = top + "/" + path.text
        if path.name == "config", path.isOfGit, CredentialWarnings.hasCredential(Self.bytes(of: file)) {
            throw CommandFailure(
                "\(path.text) has credentials, which the model and the agent's callers could read",
                hint: "remove them, for example with 'git remote set-url', or put a clone that has none")
        }
        guard CredentialWarnings.isEnvironment(path.name), !Self.isTracked(file) else { return false }
        warn(printable("\(path.text) may hold secrets, and is left out; to include it, put that file by its name"))
        return true
    }

    /// Git would take a tracked file that is missing for a deletion, and the repository has its content anyway.
    private static func isTracked(_ file: String) -> Bool {
        let names: [String] = file.split(separator: "/").map { String($0) }
        for count in names.indices.reversed() {
            let directory: String = names[..<count].joined(separator: "/")
            let index = Self.bytes(of: "/\(directory)/.git/index")
            guard !index.isEmpty else { continue }
            // An entry ends with its path's length, the path and a zero.
            let path = Array(names[count...].joined(separator: "/").utf8)
            let entry: [UInt8] = [UInt8(truncatingIfNeeded: path.count)] + path + [0]
            return index.indices.contains { index[$0] == entry[0] && index[$0...].starts(with: entry) }
        }
        return false
    }

    private static func bytes(of file: String) -> [UInt8] {
        Array(FileManager.default.contents(atPath: file) ?? Data())
    }
}
