package import MeshAPI
package import MeshCore
internal import MeshDocuments
internal import MeshJournal
package import MeshPlacement
internal import MeshRuns
internal import MeshStore
package import MeshWorkspaces
internal import Synchronization

/// One version of an agent's skills, in the Agent Skills format: a directory for each, with a `SKILL.md`.
/// Other directories are categories, which may have further skills.
///
/// It is stored as a tar archive among the artifacts, under its digest. So a definition names a version, and an open
/// run keeps it.
package struct SkillSet: Sendable {
    package struct File: Sendable {
        var bytes: [UInt8]
        var mode: Int

        package init(bytes: [UInt8], isExecutable: Bool) {
            self.bytes = bytes
            self.mode = isExecutable ? 0o755 : 0o644
        }
    }

    package static let bytesMax = 32 << 20
    package static let filesMax = 5_000
    static let mountPoint = "/skills"
    private static let versionPrefix = "stored-"
    private static let skillsMax = 200
    private static let loaded = Mutex<[SkillSet]>([])

    /// The value of `spec.skills`.
    package let version: String
    let files: [WorkPath: File]
    /// Those that the model may load, by their names.
    private(set) var skills: [String: Skill] = [:]
    package private(set) var warnings: [String] = []

    package static func isVersion(_ text: String) -> Bool {
        text.hasPrefix(Self.versionPrefix) && text.utf8.count == Self.versionPrefix.count + 32
            && text.dropFirst(Self.versionPrefix.count).allSatisfy(\.isHexDigit)
    }

    package static func key(of version: String) -> String { "skills/" + version }

    package static func isKey(_ text: String) -> Bool {
        text.hasPrefix(Self.key(of: "")) && Self.isVersion(String(text.dropFirst(Self.key(of: "").count)))
    }

    package init(_ files: [WorkPath: File]) throws(MeshError) {
        (self.files, self.version) = (files, Self.versionPrefix + contentDigest(of: Self.archive(of: files)))
        let directories = Self.directories(withFileNamed: { $0 == "SKILL.md" }, among: files)
        let namesakes = Dictionary(grouping: directories, by: \.name)
        var count = 0
        for directory in directories {
            let name = namesakes[directory.name]?.count == 1 ? directory.name : directory.text
            // A stored set may have any number of skills in categories, and must load.
            guard count < Self.skillsMax || directory.parent == nil else {
                self.warnings.append("the skill \(name) is left out: an agent has at most \(Self.skillsMax) skills")
                continue
            }
            let others = files.keys.compactMap { $0.relative(to: directory) }.filter { $0.text != "SKILL.md" }.sorted()
            let bytes = WorkPath("SKILL.md")?.below(directory).flatMap { files[$0] }?.bytes ?? []
            guard let skill = Skill(named: name, in: directory, bytes, beside: others, warnings: &self.warnings) else {
                continue
            }
            count += 1
            if skill.isOffered { self.skills[name] = skill }
        }
        for directory in Self.directories(withFileNamed: { $0.lowercased() == "skill.md" }, among: files)
        where !directories.contains(directory) {
            self.warnings.append("\(directory) is no skill, because the name of its file must be SKILL.md")
        }
        guard 1...Self.skillsMax ~= count else {
            throw MeshError(
                .invalidArgument, (["there are \(count) skills"] + self.warnings).joined(separator: "; "),
                hint: "give 1 to \(Self.skillsMax) directories, each with a SKILL.md that has a name and a description")
        }
        if self.skills.isEmpty {
            self.warnings.append("the model can load no skill, because all of them have disable-model-invocation")
        }
    }

    /// The outermost first. All that is inside such a directory belongs to it, and installed packages are no skills.
    private static func directories(withFileNamed isNamed: (String) -> Bool, among files: [WorkPath: File])
        -> [WorkPath]
    {
        let all = Set(files.keys.filter { isNamed($0.name) }.compactMap(\.parent))
        return all.filter { !$0.ancestors.contains { all.contains($0) || $0.name == "node_modules" } }
            .sorted { ($0.ancestors.count, $0) < ($1.ancestors.count, $1) }
    }

    /// The same bytes for the same files.
    package var archive: [UInt8] { Self.archive(of: self.files) }

    private static func archive(of files: [WorkPath: File]) -> [UInt8] {
        files.sorted { $0.key < $1.key }.reduce(into: []) { archive, member in
            let size = member.value.bytes.count
            let mode = member.value.mode
            archive += TarHeader(path: member.key.text, kind: .file(size: size), mode: mode, modified: 0).bytes
            archive += member.value.bytes + TarHeader.padding(after: size)
        } + TarHeader.archiveEnd
    }

    /// Refuses an agent whose skills are a directory, or a version that the mesh lacks.
    package static func checkIsStored(for definition: ActorDefinition, in mesh: any MeshClient) async throws {
        guard let spec = AgentSpec(definition), let version = spec.skills else { return }
        do { _ = try await Self.read(version, of: spec.namespace, in: mesh) } catch let error as AgentError {
            throw MeshError(.invalidArgument, "\(spec.name): \(error.message)", hint: error.hint)
        }
    }

    static func load(_ version: String, of namespace: String?, in mesh: any MeshClient) async throws -> SkillSet {
        if let known = Self.loaded.withLock({ $0.first { $0.version == version } }) { return known }
        let set = try await Self.read(version, of: namespace, in: mesh)
        Self.loaded.withLock { $0 = $0.suffix(7) + [set] }
        return set
    }

    /// A team stores it in its namespace, and an admin outside all.
    private static func read(_ version: String, of namespace: String?, in mesh: any MeshClient) async throws -> SkillSet
    {
        for space in [namespace].compactMap(\.self) + [nil] as [String?] where Self.isVersion(version) {
            let store = Store(mesh: mesh)
            let entry: StoreEntry
            do { entry = try await store.get(Self.key(of: version), in: .artifacts, of: space) } catch let error
                as MeshError
                where error.code == .notFound
            {
                continue
            }
            var index = -1
            var files = [WorkPath: File]()
            var left = Self.bytesMax
            let archive = TarReader {
                index += 1
                return try await store.piece(index, of: entry)
            }
            while let member = try await archive.next(), case .file(let size) = member.kind, size <= left,
                let path = WorkPath(member.path), files.count < Self.filesMax
            {
                files[path] = File(bytes: try await archive.read(size), isExecutable: member.mode & 0o100 != 0)
                left -= size
            }
            if let set = try? SkillSet(files), set.version == version { return set }
        }
        throw AgentError(
            .invalidDefinition, "the agent's skills '\(version.prefix(64))' are not stored in the mesh",
            hint: "apply the agent's file with 'meshnode apply', which stores their directory")
    }

    // MARK: The tool

    /// For the system prompt.
    var catalog: String {
        guard !self.skills.isEmpty else { return "" }
        let lines = self.skills.sorted { $0.key < $1.key }.map { "- \($0): \($1.description)" }
        return "You have these skills. When a task matches one, load it with the tool \(ToolCall.skillTool) first, "
            + "and follow its instructions.\n" + lines.joined(separator: "\n")
    }

    var parameters: JSONValue {
        let names = self.skills.keys.sorted().map(JSONValue.string)
        return [
            "type": "object", "required": ["name"],
            "properties": [
                // A schema cannot have an empty `enum`.
                "name": names.isEmpty ? ["type": "string"] : ["type": "string", "enum": .array(names)],
                "file": ["type": "string", "description": "One of the skill's other files, to read that instead."],
            ],
        ]
    }

    func call(_ arguments: JSONValue) throws -> String {
        let name = arguments["name"]?.string ?? ""
        guard let skill = self.skills[name] else {
            throw AgentError(.notFound, "you have no skill '\(name.prefix(64))'", hint: "go on without it")
        }
        guard let file = arguments["file"]?.string, !file.isEmpty else { return skill.instructions }
        let inner = file.trimmingPrefix("\(Self.mountPoint)/\(skill.directory)/")
        let (path, bytes) = try self.file(at: "\(skill.directory)/\(inner)")
        guard case .text(let format) = FileContent(at: path, startingWith: bytes), TextFile(bytes, in: format).isValid
        else {
            throw AgentError(
                .invalidArguments, "\(path) is not text in UTF-8", hint: "a program finds it below \(Self.mountPoint)")
        }
        return ToolLimits.text(of: TextFile(bytes, in: format).utf8(keepingLineEnds: true))
    }

    /// The path is relative to `mountPoint`.
    func file(at given: String) throws(AgentError) -> (path: WorkPath, bytes: [UInt8]) {
        guard let path = try? WorkPath.parse(given), let file = self.files[path] else {
            throw AgentError(
                .notFound, "the skills have no file \(given.prefix(80))", hint: "loading a skill lists its files")
        }
        return (path, file.bytes)
    }
}
