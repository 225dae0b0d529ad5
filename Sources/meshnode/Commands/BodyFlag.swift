internal import MeshAPI
internal import MeshClient
internal import MeshDaemon

// Where `--data` is the body, it is easily taken for the data directory, which it names in all other commands.
extension ClientCommand {
    /// The last value is the body, and scripts may rely on that. So this refuses only what would send a data directory's
    /// path in place of the body, or the body to another mesh. It warns of any other value that is not used.
    func checkBodies(_ values: [String]) throws {
        guard let body = values.last else { return }
        let hint = "--data is the body here; give the data directory with --data-dir"
        let dropped = values.filter { $0 != body }
        if meshToken(in: body) != nil {
            guard dropped.isEmpty else {
                throw CommandFailure("the last --data is the data directory \(body)", hint: hint, status: .usage)
            }
            warn(printable("the path \(body) is sent as text: \(hint)"))
        }
        for value in dropped {
            guard let token = meshToken(in: value), try self.asksMesh(otherThan: token) else { continue }
            throw CommandFailure("--data does not choose the node in \(value)", hint: hint, status: .usage)
        }
        if !dropped.isEmpty { warn("only the last --data is used: \(hint)") }
    }

    /// False if a URL or `--data-dir` has chosen the node.
    private func asksMesh(otherThan token: String) throws -> Bool {
        guard self.namedDirectory == nil, case .socket(let socket) = try self.addresses()[0].place else { return false }
        return meshToken(in: String(socket.dropLast("/api.sock".count))) != token
    }
}

/// Nil unless the path is the data directory of a node, or that of `dev`.
private func meshToken(in path: String) -> String? {
    guard !path.isEmpty else { return nil }
    return [path, path + "/" + DevNode.names[0]].compactMap { try? DataDirectory(existing: $0).meshToken() }.first
}
