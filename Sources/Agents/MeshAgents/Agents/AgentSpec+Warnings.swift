internal import MeshAPI
internal import MeshAstromesh
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
internal import MeshPlacement
internal import MeshWorkers

// What a definition refers to and cannot find. `known` has the mesh's definitions by their keys.
extension AgentSpec {
    func referenceWarnings(among known: [String: ActorDefinition]) -> [String] {
        var warnings = self.model.references.warnings(among: known)
        warnings += self.memory.semantic?.embeddings.references.warnings(among: known) ?? []
        let knowledge = self.memory.knowledge?.pipeline
        if let knowledge, known[RAGSpec.key(of: knowledge)] == nil {
            warnings.append("spec.knowledge " + Self.lacks(pipeline: knowledge))
        }
        for tool in self.tools {
            if let problem = Self.problem(of: tool.action, hasKnowledge: knowledge != nil, among: known) {
                warnings.append("the tool '\(tool.name)' \(problem)")
            }
            guard case .actorMethod(let target) = tool.action else { continue }
            let patterns = known.values.map(\.path).filter { !$0.isReserved }
            warnings += target.warnings(among: patterns).map { "the tool '\(tool.entry)' \($0)" }
        }
        // An MCP server's tools are known only when it runs.
        if !self.tools.contains(where: { if case .mcp = $0.action { true } else { false } }) {
            warnings += self.permissions.warnings(tools: self.tools.map { ($0.name, $0.entry) })
        }
        return warnings + (self.chain?.workflow.toolWarnings ?? [])
    }

    private static func problem(of action: ToolSpec.Action, hasKnowledge: Bool, among known: [String: ActorDefinition])
        -> String?
    {
        switch action {
        case .builtin(let builtin) where builtin.kind.need == .pipeline:
            guard let pipeline = builtin.pipeline else {
                return hasKnowledge
                    ? nil : "has no pipeline, so every call fails; name one, or set spec.knowledge.pipeline"
            }
            return known[RAGSpec.key(of: pipeline)] == nil ? Self.lacks(pipeline: pipeline) : nil
        case .function(let name, _) where known[AgentCatalog.key(of: name)] == nil:
            return "calls the function '\(name)', which no worker has registered; start its worker"
        case .external(let tool as ExecTool): return tool.exec.absence
        case .mcp(let server) where server.sandbox == nil:
            if case .stdio(let program) = server.transport { return program.exec.absence } else { return nil }
        default: return nil
        }
    }

    private static func lacks(pipeline: String) -> String {
        "uses the RAG pipeline '\(pipeline.prefix(64))', which does not exist; apply a definition of kind: RAGPipeline"
    }
}

extension ModelReferences {
    func warnings(among known: [String: ActorDefinition]) -> [String] {
        let aliases = known.values.filter { $0.kind == "Model" }.flatMap { $0.json?["spec"]?["aliases"]?.array ?? [] }
        let models = Set(self.served).sorted().filter { known["model/" + $0] == nil && !aliases.contains(.string($0)) }
            .map {
                "it uses the model '\($0.prefix(64))', which the mesh does not serve; apply a definition of kind: Model"
            }
        let keys = self.keys.compactMap { source -> String? in
            do { _ = try source.read() } catch { return "\(error)" }
            return nil
        }
        let others = (self.programs.compactMap(\.exec.absence) + self.headerWarnings).map { "a model \($0)" }
        return models + Set(keys + others).sorted()
    }
}

extension ActorDefinition.Exec {
    fileprivate var absence: String? {
        self.isInstalled
            ? nil
            : "runs '\(self.command[0].prefix(200))', which is no program on this node; install it where the agent runs"
    }
}
