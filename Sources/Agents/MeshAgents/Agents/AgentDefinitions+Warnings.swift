internal import MeshAPI
internal import MeshAstromesh
internal import MeshDocuments
internal import MeshEngine
internal import MeshKnowledge
internal import MeshModels
public import MeshPlacement
internal import MeshRuns

extension AgentDefinitions {
    /// The kinds that share the names of agents.
    public static let kinds = [kind, FlowSpec.kind, FlowSpec.workflowKind, WorkerRegistry.kind]

    /// For each of `definitions`, in order: what it asks for and we lack, and what it refers to and does not exist.
    public static func warnings(for definitions: [ActorDefinition], beside applied: [ActorDefinition]) -> [[String]] {
        let known = Dictionary((applied + definitions).map { ($0.name, $0) }) { $1 }
        return definitions.map { definition in
            guard case .named(let kind, let compiled) = definition.handler,
                let json = try? JSON.decode(JSONValue.self, from: compiled)
            else { return [] }
            let spec = AgentSpec(definition)
            let flow = FlowSpec(definition)
            var warnings = RAGSpec.warnings(for: definition)
            if kind == self.kind { warnings = Document(json).warnings(decoding: Tolerated<AgentSpec>.self) }
            if flow != nil { warnings = Document(json).warnings(decoding: FlowSpec.self) }
            warnings += spec?.referenceWarnings(among: known) ?? flow?.toolWarnings ?? []
            warnings += (json["spec"]?["tools"]?.array ?? []).flatMap(VariableExpansion.warnings)
            if let spec { warnings += PriceCheck.warnings(for: spec) }
            if let pipeline = try? RAGSpec.read(definition) {
                warnings += pipeline.references.flatMap { $0.warnings(among: known) }
            }
            let callees = spec?.callees ?? flow?.callees ?? []
            return warnings
                + callees.filter { known[AgentCatalog.key(of: $0)] == nil }.map {
                    "it calls the agent '\($0)', which does not exist; such a call fails until that agent is applied"
                }
        }
    }
}

extension AgentSpec {
    /// Nil for a definition of another kind, and for one that this version cannot run.
    package init?(_ definition: ActorDefinition) {
        guard case .named(AgentDefinitions.kind, let compiled) = definition.handler,
            let spec = try? AgentSpec(compiled: compiled)
        else { return nil }
        self = spec
    }

    var callees: [String] {
        self.tools.compactMap(\.agent) + (self.chain?.workflow.callees ?? []) + self.guardrails.classifiers
    }
}
