internal import MeshAPI
internal import MeshCore
package import MeshDocuments
package import MeshPlacement
internal import MeshRuns

/// A definition of `kind: Share`: agents and served models that callers of other namespaces may use.
package struct Share: Codable, Sendable {
    package static let kind = "Share"
    private static let everyNamespace = "*"
    private static let namesMax = 256

    private var agents: [String]
    private var models: [String]
    private var with: [String]

    private enum CodingKeys: String, CodingKey { case agents, models, with }

    private var keys: [String] { self.agents.map(AgentCatalog.key) + self.models.map(Namespaces.key) }

    func opens(_ key: String, to namespace: String) -> Bool {
        (self.with.contains(namespace) || self.with.contains(Self.everyNamespace)) && self.keys.contains(key)
    }

    /// About the names that neither the mesh nor `given` has. Empty for a definition of another kind.
    package static func warnings(for definition: ActorDefinition, among given: [ActorDefinition], _ all: Namespaces)
        -> [String]
    {
        guard let share = Share(definition) else { return [] }
        let missing = share.keys.filter { key in
            all.mesh.definition(named: key) == nil && !given.contains { $0.name == key }
        }
        return missing.map { "\($0) does not exist; whatever is applied or registered with that name will be shared" }
            + all.warnings(aboutUnknown: share.with.filter { $0 != Self.everyNamespace }, among: given)
    }

    /// A `DefinitionReader.KindReader`.
    package static func definition(_ part: DocumentParser.Part) throws(DocumentError) -> ActorDefinition {
        let (fields, _) = try part.document.compile(Fields.self)
        let key = "share/" + fields.name
        guard let path = try? PathPattern("/meshnode/" + key) else { preconditionFailure("not a name: \(key)") }
        return ActorDefinition(
            name: key, path: path, handler: .named(kind: Self.kind, spec: JSON.encode(fields.share)), source: part.text)
    }

    private struct Fields: Decodable {
        let name: String
        let share: Share

        init(from decoder: any Decoder) throws {
            let top = try FieldReader(decoder)
            _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1"])
            _ = try top.requiredChoice("kind", among: [Share.kind])
            self.name = try top.requiredSection("metadata").agentName("name")
            let spec = try top.requiredSection("spec")
            func names(_ field: String, or wildcard: String? = nil) throws -> [String] {
                let names: [String] = try spec.optional(field) ?? []
                guard names.count <= Share.namesMax,
                    names.allSatisfy({ ActorDefinition.isDottedName($0) || $0 == wildcard })
                else { throw spec.error(field, "must list up to \(Share.namesMax) names, without patterns") }
                return names
            }
            self.share = Share(
                agents: try names("agents"), models: try names("models"),
                with: try names("with", or: Share.everyNamespace))
            guard !self.share.with.isEmpty, !(self.share.agents + self.share.models).isEmpty else {
                throw top.error(
                    "spec", "needs agents or models, and namespaces in 'with'", hint: "'*' is every namespace")
            }
        }
    }
}

extension Share {
    init?(_ definition: ActorDefinition) {
        guard case .named(Self.kind, let spec) = definition.handler, let share = try? JSON.decode(Self.self, from: spec)
        else { return nil }
        self = share
    }
}
