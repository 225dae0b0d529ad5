internal import MeshAPI

/// The files of a run's session, or else those of its user or owner. Paths are relative to `/state`, or begin with it.
///
/// ```swift
/// let notes = try await run.state.text("notes.txt") ?? ""
/// try run.state.write(notes + fact + "\n", to: "notes.txt")
/// ```
///
/// A run's changes are stored together when it completes. What a step writes is recorded with the step. Without a session,
/// the run fails with `conflict` if another run has changed a file between this one's read and its write. In one process
/// there are no files, and a change throws `unsupported`.
public struct StateFiles: Sendable {
    private static let pathBytesMax = 255

    let run: WorkerRun?

    /// The paths of all files, in order.
    public func list() async throws -> [String] { try await self.run?.statePaths() ?? [] }

    /// Nil if there is no such file.
    public func bytes(_ path: String) async throws -> [UInt8]? {
        let path = try Self.relative(path)
        return try await self.run?.stateFile(path)
    }

    /// Nil if there is no such file. A file that is not UTF-8 throws `invalid_argument`.
    public func text(_ path: String) async throws -> String? {
        guard let bytes = try await self.bytes(path) else { return nil }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw AgentError(.invalidArgument, "the file \(path) is not UTF-8", hint: "read it with bytes(_:)")
        }
        return text
    }

    /// Creates or replaces a file.
    public func write(_ bytes: [UInt8], to path: String) throws { try self.change(path, to: bytes) }

    /// Creates or replaces a file, as UTF-8.
    public func write(_ text: String, to path: String) throws { try self.change(path, to: Array(text.utf8)) }

    /// Removing a file that does not exist is no error.
    public func remove(_ path: String) throws { try self.change(path, to: nil) }

    private func change(_ path: String, to bytes: [UInt8]?) throws {
        guard let run = self.run, !run.start.ephemeral else {
            throw AgentError(.unsupported, "only a durable run on a mesh can change files")
        }
        try run.changeStateFile(Self.relative(path), to: bytes)
    }

    private static func relative(_ path: String) throws(AgentError) -> String {
        let relative = path.hasPrefix("/state/") ? String(path.dropFirst("/state/".count)) : path
        let names = relative.split(separator: "/", omittingEmptySubsequences: false)
        guard relative.utf8.count <= Self.pathBytesMax, relative.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }),
            !names.contains(where: { $0.isEmpty || $0 == "." || $0 == ".." })
        else {
            throw AgentError(
                .invalidArgument, "'\(path.prefix(64))' is not the path of a file below /state",
                hint: "use up to \(Self.pathBytesMax) bytes, such as notes/today.txt")
        }
        return relative
    }
}
