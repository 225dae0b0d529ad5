internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// An agent's tools. Each call is a step, and what goes wrong with it goes back to the model as the result.
struct Toolbox: Boxable, Sendable {
    var tools: [ToolSpec]
    let environment: ToolEnvironment
    var permissions: ToolPermissions
    /// The run's files, if a tool works on them.
    var workspace: Workspace?
    var skills: SkillSet?
    /// See `Transcript`.
    var guidance = ""
    /// A worker makes the calls.
    var isLent = false
    /// Nil outside an agent.
    @Boxed private var agent: (spec: AgentSpec, chat: any ChatModel)? = nil

    /// A run begins with `listed(in:)`.
    init(_ spec: AgentSpec, environment: ToolEnvironment, chat: any ChatModel) {
        self.tools = spec.tools
        self.environment = environment
        self.permissions = spec.permissions
        self.agent = (spec, chat)
        for (index, tool) in spec.tools.enumerated() {
            guard case .mcp(let server) = tool.action else { continue }
            self.tools[index].action = .mcp(server.confined(to: "\(spec.namespace ?? "")/\(spec.name)"))
        }
    }

    init(only tool: ToolSpec, environment: ToolEnvironment) {
        self.tools = [tool]
        self.environment = environment
        self.permissions = ToolPermissions()
        self.agent = nil
    }

    var permitted: [ToolSpec] { self.tools.filter { self.permissions.permits($0.name, $0.entry) } }

    var spec: AgentSpec? { self.agent?.spec }
    var hasWorkspace: Bool { self.permitted.contains(where: \.usesWorkspace) }
    var followsGuidance: Bool { self.permitted.contains { if case .file = $0.action { true } else { false } } }

    /// A version never changes, so this is no step.
    func skills(_ version: String?) async throws -> SkillSet? {
        guard let version else { return nil }
        let namespace = self.spec?.namespace
        let mesh = try self.environment.memory().actors.mesh
        // A canceled run still replays its steps.
        return try await Task { try await SkillSet.load(version, of: namespace, in: mesh) }.value
    }

    /// Whether the model may get the node's own tool of that name.
    var permitsRecall: Bool {
        self.permissions.permits(RecallTool.name) && !self.tools.contains { $0.name == RecallTool.name }
    }

    var descriptions: [ToolDescription] {
        self.permitted.map {
            ToolDescription(
                name: $0.name, description: $0.description, parameters: $0.shownParameters ?? $0.parameters.json,
                isStrict: $0.isStrict)
        }
    }

    /// Throws only if the branch is canceled, or for a stored secret, which no model can make up for.
    func result(of call: ToolCall, key: String, in run: RunContext) async throws -> String {
        do {
            return try await self.perform(call, key: key, in: run)
        } catch let error as AgentError where !error.has(.secretUnavailable) {
            return "Error: \(error)"
        }
    }

    func perform(_ call: ToolCall, key: String, in run: RunContext) async throws -> String {
        let call = self.unwrapped(call)
        let checked: (tool: ToolSpec, arguments: JSONValue)
        do throws(AgentError) {
            checked = try self.check(call) { run.hasAccepted(toolCall: key) }
            // A release may add a parameter or find more skills, and accepting the call now would stall the replay.
            switch checked.tool.action {
            case .file, .skill: if let refusal = run.refusal(ofToolCall: key) { throw refusal }
            default: break
            }
        } catch {
            // A step, so that the refusal shows in the run.
            return try await run.step("tool", name: String(call.name.prefix(64)), key: key) { _ -> String in
                let arguments = try? JSON.decode(JSONValue.self, from: call.arguments.utf8)
                StepActivity.current?.note(input: arguments ?? .string(call.arguments))
                throw error
            }.value
        }
        let (tool, arguments) = checked
        let approval = ApprovalCheck(of: tool, with: arguments)
        let asks = try await approval.isNeeded(at: key, in: run, workspace: self.workspace)
        if asks { try await self.approve(tool, arguments, key: key, in: run) }
        if let limit = tool.rateLimit {
            _ = try await run.step("rate_limit", name: tool.name, key: key + "/limit") { step in
                try await limit.admit(
                    step.idempotencyKey, to: tool.entry, name: digest(run.agent, tool.entry),
                    using: self.environment.memory().actors)
                return true
            }
        }
        func step(_ body: (RunStep) async throws -> String) async throws -> String {
            try await run.step("tool", name: tool.name, key: key, input: arguments, once: tool.once) { step in
                StepActivity.current?.note(toolCall: call.id, arguments: arguments)
                do {
                    return try await ToolSecrets.$ofTeam.withValue(.init(redactor: run.teamsRedactor)) {
                        try await StepFindings.recording(step, in: run) { try await body(step) }
                    }
                } catch let error as AgentError {
                    if case .builtin = tool.action, error.isKeyOfModelRefused {
                        await RefusedCredential.report("the key of the tool \(tool.name)", by: "a model's server")
                    }
                    throw error.warningOfEffect
                }
            }.value
        }
        func workspaceStep(_ body: (RunStep, Workspace) async throws -> StepResult<String>) async throws -> String {
            let workspace = try self.requireWorkspace()
            let identity = StepIdentity(key: key, kind: .tool, name: tool.name, input: arguments)
            return try await workspace.step(identity, once: tool.once) { step in
                StepActivity.current?.note(toolCall: call.id, arguments: arguments)
                return try await ToolSecrets.$ofTeam.withValue(.init(redactor: run.teamsRedactor)) {
                    try await StepFindings.recording(step, in: run) { try await body(step, workspace) }
                }
            }
        }
        if tool.once { (try? SessionRun(of: run))?.noteOnce(at: key) }
        switch tool.action {
        case .external(let given):
            let webhook = (given as? WebhookTool)?.acting(for: run.endUser?.name, isOnce: tool.once || asks)
            let external: any ExternalTool = webhook ?? given
            return try await step {
                try await external.call(
                    arguments, idempotencyKey: $0.idempotencyKey, timeout: tool.timeout, using: self.environment)
            }
        case .builtin(let builtin):
            return try await step {
                try await builtin.call(tool.name, arguments, timeout: tool.timeout, in: self.context(of: $0, in: run))
            }
        case .sandboxed(let confined):
            return try await workspaceStep { step, workspace in
                var confined = try await self.bound(confined, to: run)
                confined.watchesGuidance = self.followsGuidance && confined.program == nil
                return try await confined.call(
                    arguments, timeout: tool.timeout, as: step, in: workspace, skills: self.skills, owner: run.owner,
                    using: self.environment)
            }
        case .file(let kind):
            let skills = self.skills
            let scratch = self.permitted.flatMap(\.scratchPaths)
            let guardian = self.environment.guardian
            return try await workspaceStep { _, workspace in
                try await ToolLimits.run(tool.name, within: tool.timeout) {
                    let result = try await workspace.changeKeepingSecrets {
                        if !asks { try await approval.confirmIsNotNeeded(in: $0.base) }
                        return try await kind.call(
                            arguments, in: $0, skills: skills, scratch: scratch, guardian: guardian)
                    }.result
                    let text = result.map { ToolLimits.text(of: Array($0.text.utf8)) }
                    return result.value.image.map { workspace.showing($0, with: text) } ?? text
                }
            }
        case .skill: return try await step { _ in try self.skills?.call(arguments) ?? "" }
        case .client:
            return try await run.host.node?.showToolCall(tool.name, arguments: arguments, key: key) ?? ""
        case .function(let name, let wrapsInput):
            let input = wrapsInput ? arguments["input"] ?? .null : arguments
            let output = try await run.call(
                name, input, variables: run.variables, timeout: tool.timeout, isTimeoutDefault: tool.isTimeoutDefault,
                key: key, isForModel: true)
            return ToolLimits.text(of: Array(output.text.utf8)) + Self.note(onChildAt: key, in: run)
        case .actorMethod(let target):
            // A placeholder without a value fails a step, so that the run shows it.
            guard let path = try? target.path(in: run) else { return try await step { _ in try target.path(in: run) } }
            var message = ActorCall(name: tool.name, path: path, method: target.method, arguments: arguments)
            message.timeout = tool.isTimeoutDefault ? nil : tool.timeout.wholeMilliseconds
            return ToolLimits.text(of: Array(try await run.call(message, key: key).text.utf8))
        case .agent(let name, let transform):
            let input = arguments.object?.count == 1 ? arguments["query"] ?? arguments : arguments
            let variables = try run.variables.merging(Self.context(transform, of: arguments)) { $1 }
            func callChild() async throws -> String {
                let answer = try await UninvitedNames.$ofChild.withValue(tool.parameters.undeclaredNames(in: arguments))
                {
                    try await run.call(
                        name, input, variables: variables, timeout: tool.timeout, key: key, isForModel: true
                    ).text
                }
                return answer + Self.note(onChildAt: key, in: run)
            }
            guard tool.sharesWorkspace else { return try await callChild() }
            return try await self.requireWorkspace().share(with: name, at: key, callChild)
        case .remote where run.replays(tool: tool.name): return try await step { _ in "" }
        case .remote(let agent):
            return try await agent.call(tool, arguments, key: key, in: run, using: self.environment.http)
        case .mcp: throw AgentError(.unknownTool, "\(tool.name) is an MCP server, not one of its tools")
        }
    }

    /// Without it, a model would take the first part of a child's answer for all of it.
    private static func note(onChildAt key: String, in run: RunContext) -> String {
        run.wasTruncated(step: key) ? "\n\n[This answer was cut off at the token limit, and is incomplete.]" : ""
    }

    /// The files that the model gets with the result of the call under this key. Of a workspace it gets only images.
    func files(ofCallAt key: String, usesWorkspace: Bool, in run: RunContext) -> [ChatFile] {
        let files = RemoteAgent.files(ofCall: key, in: run)
        return usesWorkspace ? files.shownImages : files
    }

    private func requireWorkspace() throws(AgentError) -> Workspace {
        guard let workspace = self.workspace else { throw AgentError(.toolUnavailable, "a workspace needs a node") }
        return workspace
    }

    private func context(of step: RunStep, in run: RunContext) -> Builtin.Context {
        var context = Builtin.Context(
            environment: self.environment, agent: run.agent, session: run.session, owner: run.owner, user: run.endUser,
            idempotencyKey: step.idempotencyKey,
            knowledge: self.agent?.spec.memory.knowledge, variables: FilterTemplate.variables(of: run))
        if let chat = self.agent?.chat {
            context.summarize = { try await chat.summary(of: $1, $0, step: step, in: run) }
        }
        return context
    }

    private func approve(_ tool: ToolSpec, _ arguments: JSONValue, key: String, in run: RunContext) async throws {
        // The call of an agent approves all the tools of that agent.
        let approved: String? = if case .agent = tool.action { nil } else { tool.name }
        let prompt = "Approve the call of \(tool.name) with \(arguments.json)?"
        let answer = try await run.ask(
            prompt, schema: ["type": "boolean"],
            timeout: tool.approvalTimeout, approvers: tool.approvers, approving: approved, key: key + "/approval")
        guard answer.input != true else {
            guard self.isLent,
                try await !SessionRun(of: run).hasAsked(prompt, of: tool.approvers, at: key + "/approval")
            else { return }
            throw AgentError(
                .rejected, "the approval of \(tool.name) was not asked of its approvers", hint: "call it again")
        }
        let reason = answer.comment.map { ": \($0)" } ?? ""
        let said = "\(answer.by ?? "a person") rejected the call of \(tool.name)\(reason)"
        throw AgentError(
            .rejected, try await self.agent?.spec.guardrails.comment(said, key: key + "/comment", in: run) ?? said)
    }

    func check(_ call: ToolCall, wasAccepted: () -> Bool) throws(AgentError) -> (
        tool: ToolSpec, arguments: JSONValue
    ) {
        guard let tool = self.tools.first(where: { $0.name == call.name }) else {
            let names = self.permitted.map(\.name).joined(separator: ", ")
            throw AgentError(
                .unknownTool, "there is no tool '\(call.name.prefix(64))'",
                hint: names.isEmpty ? "answer without tools" : "the tools are: \(names)")
        }
        guard self.permissions.permits(tool.name, tool.entry) else {
            throw AgentError(.notPermitted, "the agent's permissions do not allow \(tool.name)")
        }
        guard call.arguments != ToolCall.cutArguments else {
            throw AgentError(
                .modelTruncated, "the call of \(tool.name) was cut off at the token limit, and was not executed",
                hint: "make the call shorter")
        }
        let text = call.arguments.allSatisfy(\.isWhitespace) ? "{}" : call.arguments
        guard let arguments = try? JSON.decode(JSONValue.self, from: text.utf8),
            arguments.depth <= AgentLimits.valueDepthMax
        else {
            throw AgentError(.invalidArguments, "the arguments of \(tool.name) are not valid JSON")
        }
        // A built-in's schema may have become stricter since the call was recorded, and a refusal would stall the replay.
        do { try tool.check(arguments) } catch { guard wasAccepted() else { throw error } }
        return (tool, arguments)
    }

    /// `context_transform` renders a JSON object from the call's arguments, which it sees as `data`.
    private static func context(_ transform: Template?, of arguments: JSONValue) throws(AgentError) -> [String:
        JSONValue]
    {
        guard let text = try transform?.render(["data": arguments]) else { return [:] }
        guard let context = (try? JSON.decode(JSONValue.self, from: text.utf8))?.object?.dictionary else {
            throw AgentError(
                .invalidContext, "context_transform did not render a JSON object",
                hint: "pass values through | tojson")
        }
        return context
    }
}

extension AgentError {
    /// The requests for embeddings and rankings have one code for all of their failures.
    fileprivate var isKeyOfModelRefused: Bool {
        let isOfSearch = self.has(.embeddingFailed) || self.has(.rerankingFailed)
        return self.has(.modelAuthenticationFailed)
            || isOfSearch && [": HTTP 401", ": HTTP 403"].contains { self.message.contains($0) }
    }
}
