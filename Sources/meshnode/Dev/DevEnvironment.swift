internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshDaemon
internal import Subprocess
internal import Synchronization

/// What a project's `.env` adds to the environment of its nodes and workers. A variable of the shell wins.
final class DevEnvironment: Sendable {
    private static let bytesMax = 256 << 10

    private let path: String
    private let inherited = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }
    private let file = Mutex(EnvFile())
    private let failure = Mutex<String?>(nil)

    init(project: String) { self.path = project + "/.env" }

    var variables: [String: String] { self.file.withLock { $0.variables.filter { self.inherited[$0.key] == nil } } }

    /// For a child process. A nil among `own` removes the variable.
    func environment(with own: [String: String?]) -> Environment {
        var changes: [Environment.Key: String?] = [:]
        for (name, value) in self.variables.mapValues(Optional.some).merging(own, uniquingKeysWith: { $1 }) {
            changes.updateValue(value, forKey: Environment.Key(stringLiteral: name))
        }
        return .inherit.updating(changes)
    }

    /// Reads the file, and prints what is new. Returns whether a variable has changed.
    @discardableResult
    func load() -> Bool {
        guard let file = self.read(), file != self.file.withLock({ $0 }) else { return false }
        let before = self.variables
        self.file.withLock { $0 = file }
        printLine("read \(counted(file.variables.count, "variable")) from .env")
        let hidden = file.variables.filter { !$0.value.isEmpty && self.inherited[$0.key] ?? $0.value != $0.value }
        for note in file.problems + hidden.keys.sorted().map({ "\($0) keeps the value of the shell" }) {
            printLine(Style.warning.applied(to: printable("  .env: \(note)"), color: Terminal.hasColor))
        }
        return self.variables != before
    }

    private func read() -> EnvFile? {
        var status = stat()
        // A virtual environment may have this name. The pointers are valid for the length of the call.
        guard unsafe stat(self.path, &status) == 0, status.st_mode & S_IFMT != S_IFDIR else { return EnvFile() }
        // Opening a pipe would block.
        let bytes = status.st_mode & S_IFMT == S_IFREG ? try? FileIO.read(self.path, limit: Self.bytesMax) : nil
        let failure = bytes == nil ? ".env is not read; it must be a readable file of at most 256 KiB" : nil
        if self.failure.withLock({ exchange(&$0, with: failure) }) != failure, let failure { printLine(failure) }
        return bytes.map { EnvFile(bytes: $0, inherited: self.inherited) }
    }
}
