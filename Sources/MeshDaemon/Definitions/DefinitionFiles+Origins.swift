internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshWorkers

extension DefinitionFiles {
    /// Gives each file its `directory`, if a command in it names a file that is there.
    ///
    /// Other definitions do not depend on where their file is, so they stay unchanged when it moves.
    package func withDirectories() -> DefinitionFiles {
        DefinitionFiles(
            self.files.map { file in
                guard FileManager.default.fileExists(atPath: file.name),
                    let definitions = try? DefinitionFiles([file]).read()
                else { return file }
                let directory = URL(filePath: file.name).absoluteURL.standardized.deletingLastPathComponent().path
                let isNeeded = definitions.contains { definition in
                    guard case .exec(let exec) = definition.handler else { return false }
                    return exec.directory == nil && exec.namesFile(in: directory)
                }
                var file = file
                if isNeeded { file.directory = directory }
                return file
            })
    }
}

extension ActorDefinition {
    /// A definition that comes without a directory, such as the output of `meshnode get`, keeps that of the same command.
    /// Applying a watched file by hand leaves its agent the directory's.
    func keepingOrigin(of old: ActorDefinition?) -> ActorDefinition {
        if self.team == nil, old?.isFromDirectory == true, old?.source == self.source { return self.fromDirectory }
        guard case .exec(let exec) = self.handler, case .exec(let before)? = old?.handler,
            exec.command == before.command
        else { return self }
        return self.withOrigin(before.origin)
    }

    /// About a relative script that is neither in this daemon's working directory nor beside the definition's file.
    var commandWarnings: [String] {
        guard case .exec(let exec) = self.handler, exec.directory == nil, exec.origin == nil,
            let script = exec.command.prefix(2).first(where: Self.isRelativeScript),
            // A program without a slash is looked up in PATH.
            script != exec.command[0] || script.contains("/"),
            !FileManager.default.fileExists(atPath: script)
        else { return [] }
        return [
            "'\(script.prefix(64))' is neither beside the definition's file nor in this node's working directory; "
                + "put the file beside the script, or set spec.handler.exec.directory"
        ]
    }

    private static func isRelativeScript(_ word: String) -> Bool {
        guard !word.hasPrefix("/"), !word.hasPrefix("-"), !word.contains(where: \.isWhitespace) else { return false }
        return word.hasPrefix("./") || word.hasSuffix(".py") || word.hasSuffix(".js")
    }

    /// About segments that other routers read as placeholders. They are valid literals, so they are not refused.
    var pathWarnings: [String] {
        self.path.segments.compactMap { segment in
            guard case .literal(let text) = segment,
                let (escape, sign) = [("%3A", ":"), ("%2A", "*"), ("%3C", "<")].first(where: { text.hasPrefix($0.0) })
            else { return nil }
            let name = text.dropFirst(escape.count).prefix { $0.isLetter || $0.isNumber || $0 == "_" }
            return "a segment of its path begins with '\(sign)', which matches only itself; "
                + "write {\(name.isEmpty ? "key" : name)} for a placeholder"
        }
    }
}
