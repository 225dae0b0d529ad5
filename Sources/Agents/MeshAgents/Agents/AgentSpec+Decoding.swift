internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns

extension AgentSpec: Decodable {
    static let toolsMax = 128

    public init(from decoder: any Decoder) throws {
        let top = try FieldReader(decoder)
        _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1", "astromesh/v1"])
        _ = try top.requiredChoice("kind", among: ["Agent"])

        let metadata = try top.requiredSection("metadata")
        self.name = try metadata.agentName("name")
        self.namespace = try metadata.optional("namespace")
        self.labels = try metadata.optional("labels") ?? [:]
        self.version = try metadata.optional("version")
        let summary = try metadata.optional("description", as: String.self)

        let spec = try top.requiredSection("spec")
        try spec.refuseUnsupported("program", "prefetch")
        let identity = try spec.section("identity")
        self.description = try identity?.optional("description") ?? summary ?? ""
        for key in ["display_name", "avatar"] { _ = try identity?.optional(key, as: String.self) }
        self.model = try spec.required("model")
        self.guardrails = try spec.optional("guardrails") ?? Guardrails()
        self.chain = try spec.optional("chain")

        let prompts = try spec.section("prompts")
        try prompts?.ignoreUnsupported("templates")
        self.systemPrompt = try prompts?.optional("system")

        let orchestration = try spec.section("orchestration")
        let pattern = try orchestration?.choice(
            "pattern", among: Pattern.Kind.allCases.map(\.rawValue), unsupported: ["glyph"])
        self.pattern = pattern.flatMap(Pattern.Kind.init) ?? .react
        self.stages = try orchestration?.optional("stages") ?? Pattern.stagesDefault
        guard 1...32 ~= self.stages.count else {
            throw decoder.error("must list 1 to 32 stages", at: ["spec", "orchestration", "stages"])
        }
        try orchestration?.ignoreUnsupported("narrate")
        self.roleMap = try orchestration?.optional("role_map") ?? [:]
        for (role, target) in self.roleMap.sorted(by: <) where !self.model.hasRole(target) {
            throw decoder.error(
                "names the unknown role '\(target.prefix(64))'", at: ["spec", "orchestration", "role_map", role],
                hint: "use 'default', or a role of spec.model.roles")
        }
        self.maxIterations = try orchestration?.integer("max_iterations", in: 1...1000) ?? 10
        self.maxRepairs = try orchestration?.integer("max_repairs", in: 0...10) ?? 2
        self.timeout = try orchestration?.duration("timeout_seconds", in: .milliseconds(1) ... .seconds(30 * 86400))

        self.tools = try Self.tools(in: spec, of: decoder)
        let skills = try spec.optional("skills", as: JSONValue.self)
        if skills?.array != nil || skills?.object != nil {
            self.cardSkills =
                try spec.newer("skills") {
                    let names = (skills?.array ?? []).compactMap(\.string)
                    if names.contains(where: { $0.contains("/") || $0.hasPrefix(".") || $0 == "skills" }) {
                        throw spec.error(
                            "skills", "lists a path, but a list only describes the agent on its A2A card",
                            hint: "write one directory, as in 'skills: ./skills', or a card's entry as {name: NAME}")
                    }
                    return try spec.optional("skills", as: [CardSkill].self)
                } ?? []
        } else {
            self.skills = try spec.optional("skills")
        }
        if self.skills != nil, self.tools.contains(where: { $0.name == ToolCall.skillTool }) {
            throw spec.error(
                "skills", "give the tool '\(ToolCall.skillTool)', which the agent has too", hint: "rename that tool")
        }
        self.permissions = try ToolPermissions(spec.section("permissions"))
        if let denial = self.permissions.unmatchedDenial(among: self.tools) {
            spec.refuse(
                "permissions", "denies '\(denial.prefix(64))', which matches none of the agent's tools",
                hint: "correct that entry of denied_actions, or remove it")
        }
        self.memory = try MemorySpec(in: spec)
        self.channels = try spec.optional("channels", as: [Tolerated<Channel>].self)?.compactMap(\.value) ?? []
        if !self.tools.contains(where: \.usesWorkspace) { try self.channels.refuseBases(in: spec) }
        // The sessions of a channel belong to different people.
        if !self.channels.isEmpty, self.memory.semantic?.isPerSession == nil {
            self.memory.semantic?.isPerSession = true
        }
        self.inputSchema = try spec.optional("input_schema", as: JSONSchema.Shorthand.self)?.schema
        self.outputSchema = try spec.optional("output_schema", as: JSONSchema.Shorthand.self)?.schema
        self.allowsPartialAnswers = try spec.optional("partial_answers") ?? false
        self.concurrencyMax = try spec.integer("max_concurrency", in: 1...4_096)
        self.holdsSlot = try spec.optional("hold_slot") ?? false
        self.flowControl = try FlowControl(spec)
        self.retention = try Retention(spec)
        self.mcp = try spec.optional("mcp")
        self.recordsSteps = try spec.optional("record_steps")
        // `AgentDefinitions` reads these into the placement, which is stored beside the spec.
        for key in ["requires", "prefers"] { _ = try spec.has(key) }
    }

    private static func tools(in spec: FieldReader, of decoder: any Decoder) throws -> [ToolSpec] {
        let tools = try spec.optional("tools", as: [Tolerated<ToolSpec>].self)?.compactMap(\.value) ?? []
        guard tools.count <= self.toolsMax else {
            throw spec.error("tools", "must list at most \(self.toolsMax) tools")
        }
        var names: Set<String> = []
        for (index, entry) in tools.enumerated() {
            for tool in entry.expanded where !names.insert(tool.name).inserted {
                let isOfWorkspace = FileTool(rawValue: tool.name) != nil && tools.contains(where: \.isFiles)
                throw decoder.error(
                    "repeats '\(tool.name)'", at: ["spec", "tools", "\(index)", "name"],
                    hint: isOfWorkspace
                        ? "workspace gives read, write, edit and search; rename the other tool" : "rename one tool")
            }
        }
        return tools.flatMap(\.expanded)
    }
}

extension ToolSpec {
    fileprivate var isFiles: Bool { if case .file = self.action { true } else { false } }
}
