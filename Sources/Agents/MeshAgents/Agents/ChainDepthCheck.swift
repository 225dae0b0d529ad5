internal import MeshAstromesh
internal import MeshDocuments
internal import MeshEngine
internal import MeshPlacement

/// Finds the chains that are deeper than their `max_depth`.
///
/// A chain goes on in the chains of its links, so each agent on the way that is too long has the fault.
struct ChainDepthCheck {
    private struct Excess {
        var root: ActorDefinition
        var depthMax: Int
        /// The agents from the root to the first one that is too deep.
        var way: [String]
    }

    private let excesses: [Excess]

    init(among known: [String: ActorDefinition]) {
        let chains = known.compactMapValues { definition -> (name: String, chain: Chain)? in
            // Most definitions need no parsing to tell that they have no chain.
            guard case .named(_, let compiled) = definition.handler, compiled.contains("on_complete".utf8),
                let spec = AgentSpec(definition), let chain = spec.chain
            else { return nil }
            return (spec.name, chain)
        }
        self.excesses = chains.sorted { $0.key < $1.key }.flatMap { key, root -> [Excess] in
            guard let definition = known[key] else { return [] }
            // One way to each agent of a level, by that agent's name.
            var ways = [root.name: [root.name]]
            for _ in 0...root.chain.depthMax where !ways.isEmpty {
                let longer = ways.sorted { $0.key < $1.key }.flatMap { name, way in
                    (chains[AgentCatalog.key(of: name)]?.chain.links ?? []).map { ($0.step.name, way + [$0.step.name]) }
                }
                ways = Dictionary(longer) { first, _ in first }
            }
            return ways.sorted { $0.key < $1.key }.map {
                Excess(root: definition, depthMax: root.chain.depthMax, way: $0.value)
            }
        }
    }

    func faults(of definition: ActorDefinition) -> [DocumentError] {
        self.excesses.filter { excess in
            // A limit in one namespace must not keep another from applying its agents.
            excess.root.namespace == definition.namespace
                && excess.way.dropLast().contains { AgentCatalog.key(of: $0) == definition.name }
        }.map { excess in
            DocumentError(
                "the chain \(excess.way.joined(separator: " -> ")) is deeper than its max_depth of \(excess.depthMax)",
                at: nil, hint: "remove a link, or raise spec.chain.max_depth of \(excess.way[0])")
        }
    }
}
