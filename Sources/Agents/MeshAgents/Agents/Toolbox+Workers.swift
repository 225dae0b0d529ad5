internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns

// The tools of an agent's MCP servers, for `ctx.chat`. A listing or a call is one step of the worker's run.
extension Toolbox: SharedTools {
    var hasServers: Bool { self.tools.contains(where: \.isServer) }

    func isOnce(server: String) -> Bool { self.tools.contains { $0.name == server && $0.once } }

    func list() async throws -> JSONValue {
        let toolbox = try await self.ofServers(checksDenials: true)
        return .array(
            zip(toolbox.permitted, toolbox.descriptions).map {
                [
                    "server": .string($0.entry), "name": .string($1.name), "description": .string($1.description),
                    "parameters": $1.parameters,
                ]
            })
    }

    func call(_ call: ToolCall, server: String, of agent: String, as step: RunStep, in run: RunContext) async throws
        -> String
    {
        var toolbox = try await self.ofServers(checksDenials: false)
        toolbox.tools.removeAll { $0.entry != server }
        let (tool, arguments) = try toolbox.check(call) { false }
        guard case .external(let external) = tool.action else { preconditionFailure("\(tool.name) is no MCP tool") }
        StepActivity.current?.note(toolCall: call.id, arguments: arguments)
        try await tool.rateLimit?.admit(
            step.idempotencyKey, to: server, name: digest(agent, server), using: self.environment.memory().actors)
        do {
            return try await StepFindings.recording(step, in: run) {
                try await external.call(
                    arguments, idempotencyKey: step.idempotencyKey, timeout: tool.timeout, using: self.environment)
            }
        } catch let error as AgentError { throw error.warningOfEffect }
    }

    func loadingFiles(for model: any ChatModel, in run: RunContext) -> any ChatModel {
        FileLoader(model: model, run: run, guardian: self.environment.guardian)
    }

    private func ofServers(checksDenials: Bool) async throws -> Toolbox {
        var toolbox = self
        toolbox.tools = []
        var names = Set(self.tools.filter { !$0.isServer }.map(\.name))
        var served: [String: [String]] = [:]
        for entry in self.tools where !self.permissions.denies([entry.name]) {
            guard case .mcp(let server) = entry.action else { continue }
            guard !entry.requiresApproval else {
                throw AgentError(
                    .notPermitted, "\(server.subject) requires approval, so only its own agent can use it",
                    hint: "use tools_of, which asks for approvals, or call that agent")
            }
            let listed = try await server.tools(timeout: entry.timeout, using: self.environment)
            if checksDenials { try self.checkDenials(with: listed, of: entry, after: served) }
            served[entry.name] = listed.map(\.name)
            toolbox.add(listed, of: server, entry, avoiding: &names)
        }
        return toolbox
    }
}
