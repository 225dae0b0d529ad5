internal import FoundationEssentials
internal import MeshMembership
package import MeshPlacement

extension ActorDefinition.Exec {
    /// Whether a word of the command is a relative path that exists in `directory`.
    package func namesFile(in directory: String) -> Bool { self.relativeWords.contains { Self.has($0, in: directory) } }

    /// Whether this node has the program. A deploy checks its own programs.
    package var isInstalled: Bool {
        guard DeployedPrograms.release(of: self) == nil else { return true }
        let exec = self.resolved()
        guard let program = exec.command.first else { return false }
        guard !program.contains("/") else {
            return FileManager.default.isExecutableFile(atPath: exec.absolute(program))
        }
        return self.searchPath.contains { self.isProgram(program, in: $0) }
    }

    /// The command as this node runs it.
    ///
    /// It runs in the directory of its definition if the first file that it names is only there. A program without a slash
    /// is looked up in `PATH`, including its relative entries, which swift-subprocess skips, and then beside the definition.
    func resolved() -> Self {
        var exec = self
        guard let program = self.command.first else { return exec }
        let origin = self.directory == nil ? self.origin : nil
        var words = self.relativeWords
        if !program.contains("/") {
            let entries = self.searchPath
            let needsLookUp = origin != nil || entries.contains { !$0.hasPrefix("/") }
            let found = needsLookUp ? entries.first { self.isProgram(program, in: $0) } : nil
            if let found, !found.hasPrefix("/") { exec.command[0] = self.absolute(found) + "/" + program }
            if found == nil, let origin, Self.has(program, in: origin) {
                exec.command[0] = origin + "/" + program
                exec.directory = origin
                return exec
            }
            words = Array(words.dropFirst())
        }
        guard let origin, let first = words.first(where: { Self.has($0, in: ".") || Self.has($0, in: origin) }),
            !Self.has(first, in: ".")
        else { return exec }
        exec.directory = origin
        return exec
    }

    private var searchPath: [String] {
        let path = self.environment.first { $0.key == "PATH" }?.value ?? ProcessInfo.processInfo.environment["PATH"]
        return (path ?? "").split(separator: ":").map(String.init)
    }

    private var relativeWords: [String] { self.command.filter { !$0.isEmpty && !$0.hasPrefix("/") } }

    private func absolute(_ directory: String) -> String {
        directory.hasPrefix("/")
            ? directory : (self.directory ?? FileManager.default.currentDirectoryPath) + "/" + directory
    }

    private func isProgram(_ name: String, in directory: String) -> Bool {
        FileManager.default.isExecutableFile(atPath: self.absolute(directory) + "/" + name)
    }

    private static func has(_ word: String, in directory: String) -> Bool {
        FileManager.default.fileExists(atPath: directory + "/" + word)
    }
}
