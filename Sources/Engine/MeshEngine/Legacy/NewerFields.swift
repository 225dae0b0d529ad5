package import MeshAPI
internal import MeshCore
package import MeshPlacement

/// The fields of definitions that an older member cannot load, or would ignore in an Astromesh file.
enum NewerFields {
    private static let access = ["headers", "api_key_header", "oauth", "token", "wait", "limits"]
    private static let model = access + ["parameters.stream"]
    private static let embeddings = (access + ["prefix", "input_type"]).map { "embeddings." + $0 }
    private static let places = ["primary", "fallback", "default.candidates.*", "roles.*.candidates.*"]
    private static let models = places.flatMap { place in model.map { "model.\(place).\($0)" } }
    private static let ofFlow = ["undo_on_failure", "rate", "concurrency_key"]
    private static let ofAgent =
        ofFlow + ["tools.*.oauth.audience", "tools.*.oauth.resource", "tools.*.sandbox", "tools.*.end_user_header"]

    /// Those that 0.2.0 lacks, by kind, below `spec`. A star stands for each element or member.
    private static let paths: [String: [String]] = [
        "Agent": ofAgent + models + embeddings.map { "memory.semantic." + $0 },
        "RAGPipeline": embeddings + ["retrieval.mode"], "Flow": ofFlow + ["channels"],
        "Workflow": ofFlow + ["channels"],
    ]

    /// Those that 0.3.0 lacks too.
    private static let conversationPaths = [
        "Agent": places.map { "model.\($0).context_tokens" } + [
            "skills", "tools.*.workspace", "tools.*.strict", "tools.*.filter", "tools.*.config.filter",
            "knowledge.filter", "memory.copy_to", "memory.semantic.embeddings.price", "retention",
        ],
        "RAGPipeline": ["embeddings.price"], "Model": ["aliases"], "Flow": ["retention"], "Workflow": ["retention"],
    ]

    static func firstOfConversations(in document: JSONValue, ofKind kind: String) -> String? {
        if document["run_retention_ms"] ?? document["session_retention_ms"] != nil { return "a retention" }
        for tool in document["spec"]?["tools"]?.array ?? [] {
            if tool["type"] == "builtin", tool["builtin"] ?? tool["name"] == "workspace" { return "the tool workspace" }
            if tool["requires_approval"]?.string != nil { return "an expression in requires_approval" }
        }
        for channel in (document["spec"] ?? document)["channels"]?.array ?? [] {
            if channel["type"] == "slack" { return "a Slack channel" }
            let rule = ["events", "when", "session", "user", "labels"].first { channel[$0] != nil }
            if let rule { return "a channel with '\(rule)'" }
        }
        if ["Agent", "Flow", "Workflow"].contains(kind), self.asksEndUser(document) { return "end_user" }
        return self.first(of: self.conversationPaths[kind], in: document)
    }

    static func first(in document: JSONValue, ofKind kind: String) -> String? {
        let tools = (document["spec"]?["tools"]?.array ?? []).filter { $0["type"] == "builtin" }
        if tools.contains(where: { $0["builtin"] ?? $0["name"] == "run_code" }) { return "the tool run_code" }
        return self.first(of: self.paths[kind], in: document)
    }

    static func hasWebhookTemplates(_ document: JSONValue) -> Bool {
        ((document["spec"] ?? document)["channels"]?.array ?? []).contains { channel in
            channel["type"] == "webhook" && channel["input"] ?? channel["base"] != nil
        }
    }

    static func hasActorTool(_ document: JSONValue) -> Bool {
        (document["spec"]?["tools"]?.array ?? []).contains { $0["type"] == "actor" }
    }

    static func hasCardSkills(_ document: JSONValue) -> Bool {
        let skills = document["spec"]?["skills"]
        return skills?.array != nil || skills?.object != nil
    }

    static func hasScratch(_ document: JSONValue) -> Bool {
        self.first(of: ["tools.*.config.scratch", "tools.*.sandbox.scratch"], in: document) != nil
    }

    static func hasSandboxSettings(_ document: JSONValue, _ keys: [String] = ["network", "environment"]) -> Bool {
        (document["spec"]?["tools"]?.array ?? []).contains { tool in
            let builtin = tool["type"] == "builtin" ? tool["builtin"] ?? tool["name"] : nil
            let settings = tool[builtin == "run_code" ? "config" : "sandbox"]
            return keys.contains { settings?[$0] != nil }
        }
    }

    /// 0.5.0 takes the name of one of git's settings in the variables of `run_code` for a credential.
    static func hasSessionRules(_ document: JSONValue) -> Bool {
        (document["spec"]?["tools"]?.array ?? []).contains { tool in
            let isRunCode = tool["type"] == "builtin" && tool["builtin"] ?? tool["name"] == "run_code"
            let settings = tool[isRunCode ? "config" : "sandbox"]
            let variables = settings?["environment"]?.object?.keys ?? []
            return variables.contains { $0.hasPrefix("GIT_CONFIG_KEY_") }
                || (settings?["network"]?.array ?? []).contains { rule in
                    rule["ticket"] != nil || ["{{", "{%"].contains { rule["push"]?.text.contains($0) == true }
                }
        }
    }

    /// 0.5.0 loads an Astromesh file whose `reranking` names no server, and ignores that section as this release does.
    static func hasReranker(_ document: JSONValue) -> Bool {
        guard let section = document["spec"]?["reranking"] else { return false }
        let provider = section["provider"]?.string ?? ""
        let hasEndpoint = section["endpoint"]?.string?.isEmpty == false
        guard document["apiVersion"]?.string == "astromesh/v1" else { return hasEndpoint || !provider.isEmpty }
        return section["enabled"]?.bool == true && (hasEndpoint || provider == "mesh")
    }

    static func hasContentClassifier(_ document: JSONValue) -> Bool {
        ["input", "output"].contains { side in
            let rules = document["spec"]?["guardrails"]?[side]?.array ?? []
            return rules.contains { $0["type"]?.string == "content_filter" && $0["classifier"] != nil }
        }
    }

    /// Questions stand at any depth of a flow.
    private static func asksEndUser(_ value: JSONValue) -> Bool {
        value["end_user"]?.bool != nil || (value.array ?? value.object?.values ?? []).contains(where: self.asksEndUser)
    }

    private static func first(of paths: [String]?, in document: JSONValue) -> String? {
        paths?.map { "spec." + $0 }.first { self.has($0.split(separator: ".")[...], in: document) }
    }

    private static func has(_ path: ArraySlice<Substring>, in value: JSONValue) -> Bool {
        guard let key = path.first else { return true }
        let below = key == "*" ? value.array ?? value.object?.values : value[String(key)].map { [$0] }
        return below?.contains { self.has(path.dropFirst(), in: $0) } ?? false
    }
}

extension MeshClient {
    /// Refuses definitions that some member could not obey.
    package func awaitSupport(of definitions: [ActorDefinition]) async throws {
        if !self.supports(.scratchSpace), definitions.contains(where: { NewerFields.hasScratch($0.json ?? .null) }) {
            try await self.awaitSupport(of: .scratchSpace)
        }
        if !self.supports(.sandboxSettings),
            definitions.contains(where: { NewerFields.hasSandboxSettings($0.json ?? .null) })
        {
            try await self.awaitSupport(of: .sandboxSettings)
        }
        if !self.supports(.sessionRules), definitions.contains(where: { NewerFields.hasSessionRules($0.json ?? .null) })
        {
            try await self.awaitSupport(of: .sessionRules)
        }
        if !self.supports(.overlays),
            definitions.contains(where: {
                NewerFields.hasSandboxSettings($0.json ?? .null, ["image", "overlay", "shared_memory"])
            })
        {
            try await self.awaitSupport(of: .overlays)
        }
        for definition in definitions where !self.supports(.conversations) {
            if definition.kind == NamespaceBudget.kind { try await self.awaitSupport(of: .namespaceBudgets) }
            let document = definition.json ?? .null
            let fields: [(String?, MeshFeature)] = [
                (NewerFields.first(in: document, ofKind: definition.kind), .newerFields),
                (NewerFields.firstOfConversations(in: document, ofKind: definition.kind), .conversations),
            ]
            for case (let field?, let feature) in fields {
                do { try await self.awaitSupport(of: feature) } catch var error as MeshError {
                    error.message = "\(ActorDefinition.name(inKey: definition.name)) has \(field); \(error.message)"
                    throw error
                }
            }
        }
        if !self.supports(.webhookTemplates),
            definitions.contains(where: { NewerFields.hasWebhookTemplates($0.json ?? .null) })
        {
            try await self.awaitSupport(of: .webhookTemplates)
        }
        if !self.supports(.actorSteps), definitions.contains(where: { NewerFields.hasActorTool($0.json ?? .null) }) {
            try await self.awaitSupport(of: .actorSteps)
        }
        if !self.supports(.cardSkills), definitions.contains(where: { NewerFields.hasCardSkills($0.json ?? .null) }) {
            try await self.awaitSupport(of: .cardSkills)
        }
        if !self.supports(.estimatedMemory),
            definitions.contains(where: { $0.json?["spec"]?["gpu"]?["memory"]?.string == "auto" })
        {
            try await self.awaitSupport(of: .estimatedMemory)
        }
        if !self.supports(.forgeChannels), definitions.contains(where: \.hasForgeChannel) {
            try await self.awaitSupport(of: .forgeChannels)
        }
        if !self.supports(.slackOptions), definitions.contains(where: \.hasSlackOptions) {
            try await self.awaitSupport(of: .slackOptions)
        }
        if !self.supports(.reranking), definitions.contains(where: { NewerFields.hasReranker($0.json ?? .null) }) {
            try await self.awaitSupport(of: .reranking)
        }
        if !self.supports(.contentClassifiers),
            definitions.contains(where: { NewerFields.hasContentClassifier($0.json ?? .null) })
        {
            try await self.awaitSupport(of: .contentClassifiers)
        }
    }
}

extension ActorDefinition {
    package var hasForgeChannel: Bool {
        let document = self.json ?? .null
        return ((document["spec"] ?? document)["channels"]?.array ?? []).contains {
            $0["type"] == "gitea" || $0["type"] == "github"
        }
    }

    /// Whether one of its Slack channels has a field that 0.4.0 lacks.
    package var hasSlackOptions: Bool {
        let document = self.json ?? .null
        return ((document["spec"] ?? document)["channels"]?.array ?? []).contains { channel in
            channel["type"] == "slack"
                && ["app_token", "replies", "senders"].contains { channel["config"]?[$0] != nil }
        }
    }
}
