internal import MeshAPI
internal import MeshAstromesh
package import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
package import MeshPlacement
internal import MeshRuns

/// Checks the definitions that a caller with a namespace applies, and makes them that namespace's.
package struct TeamDefinitions: Sendable {
    private let namespace: String
    private let namespaces: Namespaces

    package init(of namespace: String, _ namespaces: Namespaces) {
        self.namespace = namespace
        self.namespaces = namespaces
    }

    package func adopting(_ definitions: [ActorDefinition]) async throws -> [ActorDefinition] {
        let adopted = try definitions.map { try self.adopting($0) }
        for definition in definitions { try self.checkReferences(of: definition) }
        try await self.namespaces.checkMayDefine(definitions, in: self.namespace)
        return adopted
    }

    /// For adopted definitions, just before they are stored: an admin may have taken a part away since.
    package func checkKeptParts(of definitions: [ActorDefinition]) throws {
        for definition in definitions where definition.json?["spec"] != nil && TeamFields.kinds[definition.kind] != nil
        {
            _ = try self.adopting(definition)
        }
    }

    /// About the agents that it calls in vain. The general warnings cover those that do not exist.
    package func warnings(for definition: ActorDefinition) -> [String] {
        let functions = (AgentSpec(definition)?.tools ?? []).compactMap { tool -> String? in
            if case .function(let name, _) = tool.action { name } else { nil }
        }
        let callees = (AgentSpec(definition)?.callees ?? FlowSpec(definition)?.callees ?? []) + functions
        return Set(callees).sorted().filter { self.isClosed(AgentCatalog.key(of: $0)) }.map {
            "it calls the agent '\($0)', which is outside the namespace; such a call fails until an admin shares it"
        }
    }

    private func adopting(_ definition: ActorDefinition) throws -> ActorDefinition {
        guard let fields = TeamFields.kinds[definition.kind], var document = definition.json?.object else {
            let isTeamless = [Share.kind, NamespaceBudget.kind, ActorDefinition.actorKind].contains(definition.kind)
            throw self.refusal(
                of: definition, "the kind \(definition.kind)",
                hint: isTeamless ? "only an admin without a namespace applies it" : nil)
        }
        let applied = self.namespaces.mesh.definition(named: definition.name)
        let kept = KeptParts(of: applied?.namespace == self.namespace ? applied : nil)
        let rest = kept.rest(of: .object(document))
        var written = definition
        written.handler = .named(kind: definition.kind, spec: JSON.encode(rest))
        for (index, tool) in (rest["spec"]?["tools"]?.array ?? []).enumerated()
        where TeamFields.isUnconfined(tool) {
            throw self.refusal(
                of: definition, "spec.tools[\(index)].type: \(tool["type"]?.text ?? "")",
                hint: "a team's programs need 'sandbox: true'; other limits are for an admin to apply")
        }
        if let field = fields.violation(in: rest) { throw self.refusal(of: definition, field) }
        guard AgentSpec(written) != nil || AgentSpec(definition) == nil else {
            throw self.refusal(of: definition, "the applied definition's parts in this way")
        }
        if let widening = kept.widening(in: .object(document)) {
            throw self.refusal(of: definition, widening, hint: "undo that change, or ask an admin to apply it")
        }
        if let tool = Self.builtins(of: written).first(where: { !TeamFields.builtins.contains($0) }) {
            throw self.refusal(of: definition, "the built-in tool \(tool)")
        }
        // Some providers have a default variable for their key.
        if let key = try Self.models(of: written).flatMap(\.keys).first {
            throw self.refusal(of: definition, "a model whose key is in \(key)")
        }
        if var metadata = document["metadata"]?.object {
            if let stated = metadata["namespace"]?.string, stated != self.namespace {
                throw self.refusal(of: definition, "metadata.namespace: \(stated)", hint: "leave it out")
            }
            metadata["namespace"] = .string(self.namespace)
            document["metadata"] = .object(metadata)
        }
        var adopted = definition
        adopted.handler = .named(kind: definition.kind, spec: JSON.encode(JSONValue.object(document)))
        try adopted.assign(to: self.namespace)
        return adopted
    }

    /// Runs check these again, since shares and pipelines change.
    private func checkReferences(of definition: ActorDefinition) throws {
        for model in try Self.models(of: definition).flatMap(\.served)
        where !self.namespaces.isOpen(Namespaces.key(ofModel: model), to: self.namespace) {
            throw self.refusal(
                of: definition, "the served model '\(model)'",
                hint: "an admin shares one with a definition of kind: Share")
        }
        let scheduled = definition.json?["agent"]?.string.map { [AgentCatalog.key(of: $0)] } ?? []
        for key in (AgentSpec(definition)?.needs ?? []) + scheduled where self.isClosed(key) {
            throw self.refusal(of: definition, key, hint: "it is outside the namespace")
        }
    }

    private func isClosed(_ key: String) -> Bool {
        self.namespaces.mesh.definition(named: key) != nil && !self.namespaces.isOpen(key, to: self.namespace)
    }

    static func models(of definition: ActorDefinition) throws -> [ModelReferences] {
        try AgentSpec(definition)?.modelReferences ?? RAGSpec.read(definition)?.references ?? []
    }

    private static func builtins(of definition: ActorDefinition) -> [String] {
        let tools = (definition.json?["spec"]?["tools"]?.array ?? []).filter { $0["type"] == "builtin" }
        let named = tools.compactMap { $0["builtin"]?.string ?? $0["name"]?.string }
        var steps = AgentSpec(definition)?.chain?.workflow.calls.map(\.callee) ?? []
        switch FlowSpec(definition)?.body {
        case .flow(let flow): steps.append(flow)
        case .workflow(let workflow): steps += workflow.calls.map(\.callee)
        case nil: break
        }
        return named + steps.flatMap(\.builtins)
    }

    private func refusal(of definition: ActorDefinition, _ what: String, hint: String? = nil) -> AccessError {
        let name = ActorDefinition.name(inKey: definition.name)
        return AccessError(
            .forbidden, "\(name): the namespace \(self.namespace) may not use \(printable(String(what.prefix(200))))",
            hint: hint
                ?? "a team's definitions run programs only in the sandbox, and read neither the environment nor the files of a node; "
                + "name a key as ${secret:NAME}, leave a model, tool or channel that an admin gave exactly as it is, or "
                + "ask an admin to apply it with metadata.namespace: \(self.namespace)")
    }
}

extension Flow {
    fileprivate var builtins: [String] {
        guard case .tool(let name) = self else { return self.parts.flatMap(\.builtins) }
        return ToolSpec.builtin(named: name) == nil ? [] : [name]
    }
}

extension AgentSpec {
    fileprivate var modelReferences: [ModelReferences] {
        [self.model.references] + [self.memory.semantic?.embeddings.references].compactMap(\.self)
    }

    /// See `Agent.needs`.
    var needs: [String] {
        let ofTools = self.tools.map { tool -> String? in
            if case .builtin(let builtin) = tool.action { builtin.pipeline } else { nil }
        }
        let pipelines = (ofTools + [self.memory.knowledge?.pipeline]).compactMap { $0.map(RAGSpec.key) }
        return pipelines + self.modelReferences.flatMap(\.served).map(Namespaces.key)
    }
}
