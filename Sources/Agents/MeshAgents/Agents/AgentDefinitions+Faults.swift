internal import MeshAPI
package import MeshDocuments
internal import MeshJournal
internal import MeshKnowledge
package import MeshPlacement

extension AgentDefinitions {
    /// For each of `definitions`, in order: its settings that cannot take effect.
    package static func faults(of definitions: [ActorDefinition], beside applied: [ActorDefinition])
        -> [[DocumentError]]
    {
        let known = Dictionary((applied + definitions).map { ($0.name, $0) }) { $1 }
        let prices = PriceCheck(among: known)
        let depths = ChainDepthCheck(among: known)
        return definitions.map { Self.ownFaults(of: $0) + prices.faults(of: $0) + depths.faults(of: $0) }
    }

    private static func ownFaults(of definition: ActorDefinition) -> [DocumentError] {
        guard let json = definition.json else { return [] }
        switch definition.kind {
        case Self.kind: return Document(json).faults(decoding: Tolerated<AgentSpec>.self)
        case FlowSpec.kind, FlowSpec.workflowKind: return Document(json).faults(decoding: FlowSpec.self)
        default: return RAGSpec.faults(of: definition)
        }
    }
}
