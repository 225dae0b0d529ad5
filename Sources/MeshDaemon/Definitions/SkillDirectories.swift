internal import FoundationEssentials
internal import Glibc
package import MeshAPI
package import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshWorkspaces

/// Definition files in which each agent's `skills` names a version in place of a directory, and those versions.
package struct SkillDirectories: Sendable, Equatable {
    package private(set) var files: DefinitionFiles
    /// They must be stored before the files are applied.
    package private(set) var sets: [SkillSet] = []

    /// A directory is relative to its definition's file.
    ///
    /// - Parameter includes: whether to read the entry at a path, in a directory of skills that it accepts too.
    package init(of files: DefinitionFiles, where includes: (String) -> Bool = { _ in true }) throws {
        self.files = files
        for (index, file) in files.files.enumerated() where file.text.contains("skills") {
            // A mistake in the text is reported when it is read as a definition.
            let parts = (try? DocumentParser.parse(Array(file.text.utf8))) ?? []
            var lines = file.text.utf8.split(separator: 0x0A, omittingEmptySubsequences: false).map {
                String(Substring($0))
            }
            for part in parts.reversed() where part.document.scalar(at: ["kind"])?.text == AgentDefinitions.kind {
                guard let (text, place) = part.document.scalar(at: ["spec", "skills"]), !SkillSet.isVersion(text) else {
                    continue
                }
                let line = lines.indices.contains(place.line - 1) ? lines[place.line - 1] : ""
                let base = text.hasPrefix("/") ? "" : file.name.lastIndex(of: "/").map { file.name[...$0] } ?? ""
                do {
                    guard let range = line.dropFirst(place.column - 1).firstRange(of: text), !text.isEmpty else {
                        throw MeshError(
                            .invalidArgument, "it must be the path of a directory, on one line and without escapes")
                    }
                    let set = try Self.read(base + text, where: includes)
                    lines[place.line - 1].replaceSubrange(range, with: set.version)
                    self.sets.append(set)
                } catch let error as MeshError {
                    throw MeshError(
                        error.code, "\(file.name): \(place): spec.skills: \(error.message)", hint: error.hint)
                }
            }
            self.files.files[index].text = lines.joined(separator: "\n")
        }
    }

    /// The files name the versions.
    package static func == (left: Self, right: Self) -> Bool { left.files == right.files }

    /// Follows links, because Kubernetes mounts files as links, and leaves out hidden entries and Python's caches.
    private static func read(_ directory: String, where includes: (String) -> Bool) throws -> SkillSet {
        guard DefinitionDirectory.exists(at: directory) else {
            throw MeshError(
                .invalidArgument, "there is no directory \(directory)", hint: "it is relative to the definition's file")
        }
        let isSingle = FileManager.default.fileExists(atPath: directory + "/SKILL.md")
        let top = isSingle ? WorkPath(URL(filePath: directory).absoluteURL.standardized.lastPathComponent) : nil
        let isFiltered = includes(directory)
        var files = [WorkPath: SkillSet.File]()
        var pending = [(directory, top)]
        var count = 0
        var bytes = 0
        let tooLarge = MeshError(
            .tooLarge, "\(directory) has more than \(SkillSet.filesMax) entries or \(SkillSet.bytesMax >> 20) MiB",
            hint: "leave out installed packages and large data")
        while let (place, parent) = pending.popLast() {
            for (raw, _) in try Self.reading({ try LocalDirectory(at: place).list() }) {
                let name = String(decoding: raw, as: UTF8.self)
                guard !name.hasPrefix("."), name != "__pycache__", !isFiltered || includes(place + "/" + name) else {
                    continue
                }
                count += 1
                guard count <= SkillSet.filesMax, let path = WorkPath(name)?.below(parent) else { throw tooLarge }
                let source = place + "/" + name
                var status = stat()
                // Both pointers last for the call.
                guard unsafe stat(source, &status) == 0, [S_IFDIR, S_IFREG].contains(status.st_mode & S_IFMT) else {
                    throw MeshError(.invalidArgument, "\(source) is neither a file nor a directory", hint: "remove it")
                }
                guard status.st_mode & S_IFMT == S_IFREG else {
                    pending.append((source, path))
                    continue
                }
                bytes += status.st_size
                guard bytes <= SkillSet.bytesMax else { throw tooLarge }
                let content = try FileIO.read(source, limit: SkillSet.bytesMax) ?? []
                files[path] = SkillSet.File(bytes: content, isExecutable: status.st_mode & 0o100 != 0)
            }
        }
        return try SkillSet(files)
    }

    private static func reading<Value>(_ body: () throws -> Value) throws(MeshError) -> Value {
        do { return try body() } catch { throw MeshError(.invalidArgument, "\(error)") }
    }
}
