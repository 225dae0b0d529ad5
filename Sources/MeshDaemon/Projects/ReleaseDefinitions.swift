internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshMembership
package import MeshPlacement
internal import MeshWorkers

/// The definitions of a project's files, changed so that their programs run in the directory of one version.
struct ReleaseDefinitions {
    private static let scriptSuffixes = [".py", ".js", ".mjs", ".ts", ".sh"]
    /// Their contents are users' data or schemas.
    private static let dataFields = ["body", "context", "input", "input_schema", "output_schema", "parameters"]

    private(set) var all: [ActorDefinition] = []
    private(set) var programs: [ActorDefinition.Exec] = []
    private let directory: String

    init(_ definitions: [ActorDefinition], of release: ReleaseID) throws {
        self.directory = DeployedPrograms.directory(of: release)
        for var definition in definitions where !definition.isProjectWorker {
            let count = self.programs.count
            switch definition.handler {
            case .exec(var exec):
                guard exec.directory == nil else { break }
                exec.directory = self.directory + (exec.origin ?? "")
                exec.environment.removeAll { $0.key == ActorDefinition.Exec.originVariable }
                self.programs.append(exec)
                definition.handler = .exec(exec)
            case .named(let kind, _):
                let json = self.placing(definition.json ?? .null, at: "")
                guard self.programs.count > count else { break }
                definition.handler = .named(kind: kind, spec: JSON.encode(json))
                // Nodes notice a change of a served model by its source.
                definition.source += "\n# Its programs run in version \(release.version) of \(release.project).\n"
            }
            self.all.append(definition.isAgent ? try definition.deployed(as: release) : definition)
        }
    }

    private mutating func placing(_ json: JSONValue, at field: String) -> JSONValue {
        if let elements = json.array { return .array(elements.map { self.placing($0, at: field) }) }
        guard var members = json.object, !Self.dataFields.contains(field) else { return json }
        for (key, value) in members { members[key] = self.placing(value, at: key) }
        let command = (json["command"]?.array ?? [json["command"] ?? .null]).compactMap(\.string)
        guard !command.isEmpty, json["directory"] == nil else { return .object(members) }
        let isProjects =
            switch field {
            case "tools": (json["sandbox"] ?? .bool(false)) == .bool(false)
            case "token": true
            // Any other served model keeps its replicas from one version to the next.
            case "spec": command.contains(where: Self.isScript)
            default: false
            }
        if isProjects {
            members["directory"] = .string(self.directory)
            self.programs.append(ActorDefinition.Exec(command: command, directory: self.directory))
        }
        return .object(members)
    }

    private static func isScript(_ word: String) -> Bool {
        word.hasPrefix("./") || !word.hasPrefix("/") && self.scriptSuffixes.contains(where: word.hasSuffix)
    }
}

extension ActorDefinition {
    /// A deploy gives each version its own copy of such a `kind: Worker`.
    package var isProjectWorker: Bool { self.kind == "Worker" && self.json?["spec"]?["directory"] == nil }

    var isAgent: Bool { self.name.hasPrefix(AgentCatalog.key(of: "")) }
}
