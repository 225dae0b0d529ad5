internal import MeshAPI
internal import MeshClient
internal import MeshDaemon

// Where `--data` is the body, it is easily taken for the data directory, which it names in all other commands.
extension ClientCommand {
    /// Refuses a second body, which is often meant as the data directory.
    func checkBodies(_ values: [String]) throws {
        let hint = "--data is the body here; give the data directory with --data-dir"
        guard Set(values).count <= 1 else {
            throw CommandFailure("--data is given more than once", hint: hint, status: .usage)
        }
        if let body = values.first, meshToken(in: body) != nil {
            warn(printable("the path \(body) is sent as text: \(hint)"))
        }
    }
}

/// Nil unless the path is the data directory of a node, or that of `dev`.
private func meshToken(in path: String) -> String? {
    guard !path.isEmpty else { return nil }
    return [path, path + "/" + DevNode.names[0]].compactMap { try? DataDirectory(existing: $0).meshToken() }.first
}
