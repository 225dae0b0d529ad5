internal import MeshAPI
internal import MeshCore
package import MeshDocuments
internal import MeshJournal
package import MeshPlacement
internal import MeshRuns

/// A definition of `kind: Budget`: the daily tokens of the namespace that has its name.
package struct NamespaceBudget: Sendable {
    /// What a usage report shows of it.
    package struct View: Codable, Sendable {
        package var namespace: String
        package var tokensPerDay: Int
        package var used: Int
        package var left: Int

        private enum CodingKeys: String, CodingKey {
            case namespace
            case tokensPerDay = "tokens_per_day"
            case used = "tokens_used_today"
            case left = "tokens_left_today"
        }
    }

    package static let kind = "Budget"
    private static let keyPrefix = "budget/"
    private static let field = "tokens_per_day"

    let namespace: String
    let tokensPerDay: Int

    var account: Funding.Account {
        Funding.Account(
            id: "namespace\n" + self.namespace, name: "the namespace \(self.namespace)", limit: self.tokensPerDay,
            raise:
                "an admin without a namespace can raise \(Self.field) in the Budget \(self.namespace), and apply it"
        )
    }

    init?(of namespace: String, in mesh: any MeshClient) {
        guard let definition = mesh.definition(named: Self.keyPrefix + namespace) else { return nil }
        self.init(definition)
    }

    /// Nil for a definition of another kind.
    init?(_ definition: ActorDefinition) {
        guard definition.kind == Self.kind, let limit = definition.json?[Self.field]?.integer else { return nil }
        self.namespace = ActorDefinition.name(inKey: definition.name)
        self.tokensPerDay = limit
    }

    /// About a name that may be misspelled, and would then limit nobody.
    package static func warnings(for definition: ActorDefinition, among given: [ActorDefinition], _ all: Namespaces)
        -> [String]
    {
        Self(definition).map { all.warnings(aboutUnknown: [$0.namespace], among: given) } ?? []
    }

    /// A `DefinitionReader.KindReader`.
    package static func definition(_ part: DocumentParser.Part) throws(DocumentError) -> ActorDefinition {
        let (fields, _) = try part.document.compile(Fields.self)
        let key = Self.keyPrefix + fields.name
        // The actors that count tokens have /meshnode/budget.
        guard let path = try? PathPattern("/meshnode/namespace-" + key) else {
            preconditionFailure("not a name: \(key)")
        }
        return ActorDefinition(
            name: key, path: path, handler: .named(kind: Self.kind, spec: JSON.encode([Self.field: fields.limit])),
            source: part.text)
    }

    private struct Fields: Decodable {
        let name: String
        let limit: Int

        init(from decoder: any Decoder) throws {
            let top = try FieldReader(decoder)
            _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1"])
            _ = try top.requiredChoice("kind", among: [NamespaceBudget.kind])
            self.name = try top.requiredSection("metadata").agentName("name")
            let spec = try top.requiredSection("spec")
            self.limit = try spec.required(NamespaceBudget.field)
            guard self.limit >= 1 else { throw spec.error(NamespaceBudget.field, "must be at least 1") }
        }
    }
}
