public import MeshAPI
public import MeshCore
public import MeshDocuments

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
        let (fresh, all) = (self.callees(of: definitions), self.callees(of: applied + definitions))
        guard let cycle = fresh.keys.sorted().lazy.compactMap({ self.cycle(through: $0, in: all) }).first else {
            return definitions
        }
        // Only the reader knows positions, so it reads again and stops at the cycle's first call.
        return try self.read(files, kinds, refusing: cycle)
    }

    /// For each of `definitions`, in order: the agents that it calls and that do not exist.
    public static func warnings(for definitions: [ActorDefinition], beside applied: [ActorDefinition]) -> [[String]] {
        let known = Set((applied + definitions).map(\.name))
        return definitions.map { definition in
            RAGSpec.warnings(for: definition)
                + self.callees(of: [definition]).values.joined().filter { !known.contains(AgentCatalog.key(of: $0)) }
                .map {
                    "it calls the agent '\($0)', which does not exist; such a call fails until that agent is applied"
                }
        }
    }

    private static func read(
        _ files: DefinitionFiles, _ kinds: [String: DefinitionReader.KindReader], refusing cycle: [String]
    ) throws(MeshError) -> [ActorDefinition] {
        let reader: DefinitionReader.KindReader = { part throws(DocumentError) in
            let (spec, compiled, placement) = try AgentReader.read(part)
            if cycle.first == spec.name, let tool = spec.tools.first(where: { $0.agent == cycle[1] }) {
                throw DocumentError(
                    "agent tools form a cycle: \(cycle.joined(separator: " -> "))",
                    at: tool.place ?? part.document.place,
                    hint: "remove one of these tools")
            }
            let key = AgentCatalog.key(of: spec.name)
            guard let path = try? PathPattern("/meshnode/" + key) else {
                preconditionFailure("not a name: \(spec.name)")
            }
            return ActorDefinition(
                name: key, path: path, handler: .named(kind: self.kind, spec: compiled), placement: placement,
                source: part.text)
        }
        return try files.definitions { bytes throws(MeshError) in
            try DefinitionReader.read(
                bytes, kinds: kinds.merging([self.kind: reader, RAGSpec.kind: RAGSpec.definition]) { $1 })
        }
    }

    /// The agents that each agent calls. Of two definitions with one name, the later counts.
    private static func callees(of definitions: [ActorDefinition]) -> [String: [String]] {
        definitions.reduce(into: [:]) { callees, definition in
            guard case .named(self.kind, let compiled) = definition.handler,
                let spec = try? AgentSpec(compiled: compiled)
            else { return }
            callees[spec.name] = spec.tools.compactMap(\.agent)
        }
    }

    /// A shortest chain of calls that leads from `start` back to it.
    private static func cycle(through start: String, in callees: [String: [String]]) -> [String]? {
        var (paths, visited) = ([[start]][...], Set<String>())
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
    fileprivate var agent: String? { if case .agent(let name, _) = self.action { name } else { nil } }
}
