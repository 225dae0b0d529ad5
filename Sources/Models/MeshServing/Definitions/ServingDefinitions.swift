internal import MeshAPI
internal import MeshCore
public import MeshDocuments
internal import MeshPlacement
internal import Synchronization

/// Reads documents of `kind: Model` and `kind: Worker`.
public enum ServingDefinitions {
    public static let kinds = Deployment.Kind.allCases.map(\.rawValue)

    public static var readers: [String: DefinitionReader.KindReader] {
        Dictionary(uniqueKeysWithValues: self.kinds.map { ($0, self.read) })
    }

    /// The settings of a compiled model or worker that cannot take effect.
    package static func faults(in document: Document) -> [DocumentError] { document.faults(decoding: Deployment.self) }

    private static func read(_ part: DocumentParser.Part) throws(DocumentError) -> ActorDefinition {
        let (deployment, json) = try part.document.compile(Deployment.self)
        guard let path = try? PathPattern("/meshnode/deployments/" + deployment.key) else {
            preconditionFailure("not a name: \(deployment.name)")
        }
        return ActorDefinition(
            name: deployment.key, path: path,
            handler: .named(kind: deployment.kind.rawValue, spec: Array(json.canonical.utf8)),
            placement: try part.placement(), source: part.text)
    }
}

extension Deployment {
    /// Fields that take effect without new processes.
    private static let liveFields = ["replicas", "prefers", "queue", "max_concurrency"]

    init?(_ definition: ActorDefinition) {
        guard case .named(let kind, let spec) = definition.handler, Kind(rawValue: kind) != nil,
            let json = try? JSON.decode(JSONValue.self, from: spec),
            let decoded = try? Document(json).decode(Deployment.self)
        else { return nil }
        self = decoded
        self.placement = definition.placement
        let fields = json["spec"]?.object?.filter { !Self.liveFields.contains($0.key) } ?? [:]
        let identity: JSONValue = [json["metadata"] ?? .null, .object(fields)]
        self.revision = hexadecimal(sipHash24(identity.canonical.utf8, key: (0, 0)))
        if self.kind == .worker, spec.count <= EarlierRevision.definitionBytesMax {
            self.json = String(decoding: spec, as: UTF8.self)
        }
    }

    init?(_ earlier: EarlierRevision) {
        guard let json = earlier.definition,
            let definition = try? DefinitionReader.read(Array(json.utf8), kinds: ServingDefinitions.readers).first
        else { return nil }
        self.init(definition)
        self.revision = earlier.revision
    }
}

/// The deployments that this node knows, each decoded once.
final class DeploymentCatalog: Sendable {
    private let mesh: any MeshClient
    private let cache = Mutex<[String: (source: String, deployment: Deployment)]>([:])

    init(mesh: any MeshClient) { self.mesh = mesh }

    var all: [Deployment] {
        let all = ServingDefinitions.kinds.flatMap(self.mesh.definitions).compactMap(self.decoded)
        let keys = Set(all.map(\.key))
        self.cache.withLock { $0 = $0.filter { keys.contains($0.key) } }
        return all
    }

    subscript(key: String) -> Deployment? { self.mesh.definition(named: key).flatMap(self.decoded) }

    func model(_ name: String) throws(MeshError) -> (deployment: Deployment, options: ModelOptions) {
        if let deployment = self[Deployment.Kind.model.key(of: name)], let options = deployment.model {
            return (deployment, options)
        }
        throw self.notFound(name)
    }

    func notFound(_ name: String) -> MeshError {
        MeshError(
            .notFound, "there is no model '\(printable(String(name.prefix(64))))'",
            hint: nearest(to: name, among: self.all.map(\.name)).map { "did you mean '\($0)'?" }
                ?? "'meshnode models' lists them, and 'meshnode apply -f FILE' adds one")
    }

    private func decoded(_ definition: ActorDefinition) -> Deployment? {
        if let known = self.cache.withLock({ $0[definition.name] }), known.source == definition.source {
            return known.deployment
        }
        guard let deployment = Deployment(definition) else { return nil }
        self.cache.withLock { $0[definition.name] = (definition.source, deployment) }
        return deployment
    }
}
