internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshPlacement
package import MeshRuns

// What a caller with a namespace reaches, and what its runs reach.
//
// A run is limited to a namespace (`RunTags.reach`) if its caller has one, or if a team has written its code. An agent
// that an admin has written and shared also reaches its own namespace, since it could not work otherwise.

/// What the caller may see and use.
package struct Permissions: CallerService {
    package let service: AgentService

    /// Whether the caller's patterns and namespace admit the agent or flow.
    package func mayUse(_ agent: String) -> Bool {
        guard self.caller.mayUse(agent) else { return false }
        guard let namespace = self.caller.namespace else { return true }
        let key = AgentCatalog.key(of: agent)
        if self.service.namespaces.isOpen(key, to: namespace) { return true }
        return self.adminsAgent.map { self.isOpen(key, besides: $0) } ?? false
    }

    /// The same for a served model.
    package func mayUse(model: String) -> Bool {
        let model = self.service.namespaces.mesh.model(withAlias: model)
        return self.caller.mayUse(model) && self.mayUse(resource: Namespaces.key(ofModel: model))
    }

    /// Whether the caller's namespace admits the model or the pipeline with this key.
    package func mayUse(resource key: String) -> Bool {
        self.caller.namespace.map { self.mayUse(resource: key, in: $0, from: self.adminsAgent) } ?? true
    }

    /// Nil if the agent has none, or does not exist.
    package func namespace(of agent: String) -> String? {
        self.service.namespaces.namespace(of: AgentCatalog.key(of: agent))
    }

    /// Whether the served models of a team's agent are still open to that team. True for an admin's agent.
    func mayUseModels(of agent: Agent) -> Bool {
        guard let team = self.service.namespaces.mesh.definition(named: AgentCatalog.key(of: agent.contract.name))?.team
        else { return true }
        let models = agent.needs.filter { $0.hasPrefix(Namespaces.key(ofModel: "")) }
        return models.allSatisfy { self.service.namespaces.isOpen($0, to: team) }
    }

    /// A row that names none is in the namespace of its owner, or else in that of its agent.
    package func namespace(ofUsage row: UsageRow) -> String? {
        row.namespace ?? row.key.flatMap(self.service.namespaces.namespace(ofOwner:))
            ?? row.agent.flatMap(self.namespace(of:))
    }

    package func maySee(usage row: UsageRow) -> Bool {
        self.caller.maySee(runOf: row.agent ?? "", owner: row.key)
            && (!self.caller.seesOthers || self.caller.sees(namespace: self.namespace(ofUsage: row)))
    }

    /// The name under which the run's session is stored.
    func session(of start: RunStart) -> String? {
        let isTrial = self.caller.isTrial || start.draft != nil || start.labels[Trial.label] != nil
        return self.teamsSession(of: start).map { isTrial ? Trial.session($0) : $0 }
    }

    /// A child has its parent's owner. If that is outside the namespace, the team's code must not enter the owner's
    /// conversations with an agent that is only shared with the team, so it gets sessions of its own.
    private func teamsSession(of start: RunStart) -> String? {
        guard let session = start.session, let team = self.caller.namespace, self.caller.run != nil,
            self.adminsAgent == nil, self.namespace(of: start.agent) != team,
            self.caller.id.flatMap(self.service.namespaces.namespace(ofOwner:)) != team
        else { return start.session }
        return team + "/" + session
    }

    /// Adds what the caller and the agent determine. Throws if the run would leave its namespace.
    func completing(_ given: RunTags?, of start: RunStart, for agent: Agent) throws -> RunTags? {
        let key = AgentCatalog.key(of: start.agent)
        let definition =
            start.spec == nil && start.draft == nil ? self.service.namespaces.mesh.definition(named: key) : nil
        var tags = given ?? RunTags()
        tags.userTokensPerDay = self.caller.userTokensPerDay
        tags.payer = start.payer
        tags.starter = start.starter
        if let actor = start.actor, self.service.namespaces.mesh.supports(.currentFormats) {
            (tags.actor, tags.turnCaller) = (actor, start.turnCaller)
        }
        if start.acceptsPartial || start.isUnstored, self.service.namespaces.mesh.supports(.currentFormats) {
            tags.acceptsPartial = start.acceptsPartial ? true : nil
            tags.isUnstored = start.isUnstored ? true : nil
        }
        tags.namespace = self.caller.namespace ?? agent.contract.namespace
        tags.reach = definition?.team ?? self.caller.namespace
        if agent.isGuarded { tags.isGuarded = true }
        if agent.hasFlow, self.service.namespaces.mesh.supports(.currentFormats) { tags.keepsOrder = true }
        if self.caller.browser != nil {
            tags.uninvited = UninvitedNames(in: start.input, beside: agent.declaredSchema)
        }
        if let origin = self.caller.run?.namespace, start.variables[ReservedNames.routeVariable] != nil,
            !self.service.namespaces.isOpen(key, to: origin)
        {
            throw MeshError.noAgent(start.agent)
        }
        if let reach = tags.reach {
            let author = definition?.team == nil ? definition : nil
            for need in agent.needs where !self.mayUse(resource: need, in: reach, from: author) {
                throw AccessError(
                    .forbidden, "\(start.agent) uses \(need), which the namespace \(reach) does not have",
                    hint: "apply a pipeline in that namespace; an admin shares a model with a definition of kind: Share"
                )
            }
        }
        return tags == RunTags() ? nil : tags
    }

    /// The agent whose run is calling, unless a team has written it.
    var adminsAgent: ActorDefinition? {
        let definition = self.caller.run?.agent.flatMap {
            self.service.namespaces.mesh.definition(named: AgentCatalog.key(of: $0))
        }
        return definition?.team == nil ? definition : nil
    }

    private func isOpen(_ key: String, besides agent: ActorDefinition) -> Bool {
        agent.namespace.map { self.service.namespaces.isOpen(key, to: $0) }
            ?? (self.service.namespaces.namespace(of: key) == nil)
    }

    /// For a model or a pipeline. An admin's agent may also use those without a namespace.
    private func mayUse(resource key: String, in namespace: String, from adminsAgent: ActorDefinition?) -> Bool {
        if self.service.namespaces.isOpen(key, to: namespace) { return true }
        return adminsAgent.map { self.service.namespaces.namespace(of: key) == nil || self.isOpen(key, besides: $0) }
            ?? false
    }

    /// Throws `notFound` if the caller may not use the name, whether or not such an agent exists.
    package func checkMayUse(_ agent: String) throws {
        guard !self.mayUse(agent) else { return }
        var error = MeshError.noAgent(agent)
        if let namespace = self.caller.namespace {
            error.message += " in the namespace \(namespace), or shared with it"
        }
        throw error
    }

    package func maySee(_ record: RunRecord) -> Bool {
        guard self.caller.sees(namespace: record.tags?.namespace) else { return false }
        if let browser = self.caller.browser { return browser.covers(record, for: self.caller) }
        if self.caller.onlyReadsRuns, let id = self.caller.id, record.tags?.turnCaller?.id == id { return true }
        guard self.caller.role != .approver || record.open?.questions != nil else { return false }
        return self.caller.maySee(runOf: record.agent, owner: record.owner)
    }

    /// Sharing an agent does not share its models and tools, which may have an admin's keys.
    private func lender(_ name: String) -> Agent? {
        guard let agent = (try? self.service.definition(of: name))?.agent else { return nil }
        return self.caller.sees(namespace: agent.contract.namespace) || self.adminsAgent != nil ? agent : nil
    }

    /// With `all`, not only those of its MCP servers.
    func tools(of agent: String, all: Bool = false) throws -> any SharedTools {
        guard let tools = self.lender(agent)?.tools, all || tools.hasServers else {
            guard !all else {
                throw AgentError(
                    .unknownTool, "there is no agent '\(agent.prefix(64))' with tools or skills",
                    hint: "tools_of names a 'kind: Agent'; 'meshnode get agents' lists them")
            }
            throw AgentError(
                .unknownTool, "there is no agent '\(agent.prefix(64))' with MCP servers",
                hint: "name a 'kind: Agent' that has a tool of type mcp_stdio, mcp_http or mcp_sse")
        }
        // A worker's calls pass no guardrails, so a team must not get around those that an admin has set.
        guard self.caller.namespace != nil, self.adminsAgent == nil,
            let definition = self.service.namespaces.mesh.definition(named: AgentCatalog.key(of: agent)),
            definition.team == nil || definition.hasAdminsTool(amongAll: all),
            let guardrails = definition.json?["spec"]?["guardrails"]?.object,
            guardrails.values.contains(where: { $0.array?.isEmpty == false })
        else { return tools }
        throw AgentError(
            .notPermitted,
            "\(agent) has an admin's guardrails, so a team's worker cannot use its \(all ? "" : "MCP ")tools",
            hint: "call that agent, or ask an admin for one without guardrails")
    }

    /// The model that a worker's function means by a name: a served model, `PROVIDER:MODEL`, or an agent's models.
    package func model(named name: String) throws -> any ChatModel {
        if self.mayUse(model: name), name.utf8.count <= 256, let models = self.service.settings.models,
            let model = try models.served(name) ?? models.hosted(name)
        {
            return model
        }
        if let agent = self.lender(name), let model = agent.model, self.mayUseModels(of: agent) { return model }
        throw AgentError(
            .modelNotFound, "there is no model '\(name.prefix(64))'",
            hint: "name a 'kind: Model', a 'kind: Agent' whose models to use, or PROVIDER:MODEL with one of "
                + (self.service.settings.models?.providers ?? []).joined(separator: ", "))
    }
}

extension ActorDefinition {
    /// Whether an MCP server of the agent, or any of its tools, is one that only an admin can have given it.
    fileprivate func hasAdminsTool(amongAll all: Bool) -> Bool {
        (self.json?["spec"]?["tools"]?.array ?? []).contains { tool in
            let named = NamedSecrets(in: tool)
            return (all || tool["type"]?.text.hasPrefix("mcp_") == true)
                && (tool["command"] != nil && tool["sandbox"] != true || tool["config"] != nil
                    || !named.variables.union(named.files).union(named.references).isEmpty)
        }
    }
}

extension Engine {
    /// For what a run starts: it has the run's owner and limits, but not that owner's patterns.
    func caller(ownerOf record: RunRecord) -> Caller {
        var caller = Caller(id: record.owner, role: .admin, tokensPerDay: record.tokensPerDay)
        caller.userTokensPerDay = record.tags?.userTokensPerDay
        caller.isTrial = record.isTrial
        // A draft gets nothing from the applied definition of its name.
        let agent = record.isDraft ? nil : record.agent
        // A team's worker may have begun to serve the agent after the run started.
        caller.namespace =
            agent.flatMap { self.mesh.definition(named: AgentCatalog.key(of: $0))?.team } ?? record.tags?.reach
        if caller.namespace != nil { caller.run = (agent, record.tags?.namespace) }
        return caller
    }
}

extension RunRequest {
    /// Takes the tags of the run that this one descends from, retries or continues, but keeps its own reach.
    package mutating func inherit(_ earlier: RunTags?) {
        var tags = earlier ?? RunTags()
        if tags.reach == nil { tags.namespace = self.tags?.reach ?? tags.namespace ?? self.tags?.namespace }
        tags.reach = self.tags?.reach
        tags.isGuarded = self.tags?.isGuarded
        tags.base = self.tags?.base
        tags.acceptsPartial = self.tags?.acceptsPartial
        tags.keepsOrder = self.tags?.keepsOrder
        self.tags = tags == RunTags() ? nil : tags
    }
}

extension MeshError {
    /// For an agent that the caller may not use, whether or not it exists.
    static func noAgent(_ name: String) -> MeshError {
        MeshError(
            .notFound, "there is no agent '\(name.prefix(64))'", hint: "'meshnode agents' lists those that you may use")
    }
}
