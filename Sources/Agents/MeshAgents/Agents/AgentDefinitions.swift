public import MeshAPI
internal import MeshAstromesh
public import MeshCore
public import MeshDocuments
public import MeshJournal
internal import MeshKnowledge
public import MeshPlacement

/// Reads definition files that may contain agents, and checks the agents against each other.
public enum AgentDefinitions {
    public static let kind = "Agent"

    /// Throws the first mistake, with its file, line and column.
    ///
    /// - Parameter applied: the agents that the mesh has, with which those of the files must not form a cycle.
    /// - Parameter kinds: the readers of further kinds.
    public static func read(
        _ files: DefinitionFiles, beside applied: [ActorDefinition] = [],
        kinds: [String: DefinitionReader.KindReader] = [:]
    ) throws(MeshError) -> [ActorDefinition] {
        let definitions = try self.read(files, kinds, refusing: [])
        let fresh = self.callees(of: definitions)
        let all = self.callees(of: applied + definitions)
        guard let cycle = fresh.keys.sorted().lazy.compactMap({ self.cycle(through: $0, in: all) }).first else {
            return definitions
        }
        // Only the reader knows positions, so it reads again and stops at the cycle's first call.
        return try self.read(files, kinds, refusing: cycle)
    }

    /// The contracts of the agents and flows among `definitions`, by name.
    public static func contracts(of definitions: [ActorDefinition]) -> [String: AgentContract] {
        let contracts = definitions.compactMap { AgentSpec($0)?.contract ?? FlowSpec($0)?.contract }
        return Dictionary(contracts.map { ($0.name, $0) }) { $1 }
    }

    private static func read(
        _ files: DefinitionFiles, _ kinds: [String: DefinitionReader.KindReader], refusing cycle: [String]
    ) throws(MeshError) -> [ActorDefinition] {
        let reader: DefinitionReader.KindReader = { part throws(DocumentError) in
            let (tolerated, json) = try part.document.compile(Tolerated<AgentSpec>.self)
            // An unsupported field is found only after the name has been checked.
            guard let name = tolerated.value?.name ?? json["metadata"]?["name"]?.string, AgentSpec.isName(name) else {
                throw DocumentError("metadata.name is not a valid name", at: part.document.place)
            }
            if cycle.first == name {
                let tool = tolerated.value?.tools.first { $0.agent == cycle[1] }
                throw DocumentError(
                    "\(tool == nil ? "agents" : "agent tools") form a cycle: \(cycle.joined(separator: " -> "))",
                    at: tool?.place ?? part.document.place,
                    hint: "remove one of these \(tool == nil ? "calls" : "tools")")
            }
            let compiled = Guardrails.statingActions(in: json)
            return try ActorDefinition(agent: name, kind: self.kind, compiled: compiled, from: part)
        }
        let flows: DefinitionReader.KindReader = { part throws(DocumentError) in try FlowSpec.definition(part) }
        let own: [String: DefinitionReader.KindReader] = [
            self.kind: reader, FlowSpec.kind: flows, FlowSpec.workflowKind: flows, RAGSpec.kind: RAGSpec.definition,
        ]
        return try files.definitions { bytes throws(MeshError) in
            try DefinitionReader.read(bytes, kinds: kinds.merging(own) { $1 }, refusing: AstromeshFiles.refuse)
        }
    }

    /// The agents that each agent calls. Of two definitions with one name, the later counts.
    private static func callees(of definitions: [ActorDefinition]) -> [String: [String]] {
        definitions.reduce(into: [:]) { callees, definition in
            if let spec = AgentSpec(definition) { callees[spec.name] = spec.callees }
        }
    }

    /// A shortest chain of calls that leads from `start` back to it.
    static func cycle(through start: String, in callees: [String: [String]]) -> [String]? {
        var paths = [[start]][...]
        var visited = Set<String>()
        while let path = paths.popFirst() {
            for callee in callees[path[path.count - 1]] ?? [] {
                if callee == start { return path + [start] }
                if visited.insert(callee).inserted { paths.append(path + [callee]) }
            }
        }
        return nil
    }
}

extension ToolSpec {
    var agent: String? { if case .agent(let name, _) = self.action { name } else { nil } }
}
