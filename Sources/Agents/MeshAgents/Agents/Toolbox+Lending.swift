internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshRuns
internal import MeshWorkspaces

// All tools and skills of an agent, for `ctx.chat` with `tools_of`. Their steps and their workspace are the worker's run's.
extension Toolbox {
    func lend(at key: String, in run: RunContext) async throws -> LentTools {
        var guidance = ""
        if self.followsGuidance, let spec = self.spec, let workspace = try await self.workspace(ofWorker: run) {
            guidance = try await Guidance.text(
                in: workspace, guardedBy: spec.guardrails, key: key + "/guidance", in: run)
        }
        return try await run.step("tools", name: self.spec?.name, key: key) { _ in
            let toolbox = try await self.listed(in: run, skills: self.spec?.skills, isRecorded: false)
            let offered = zip(toolbox.permitted, toolbox.descriptions).filter { !$0.0.isClients }
            let tools = offered.map { tool, shown -> JSONValue in
                [
                    "server": .string(tool.entry), "name": .string(shown.name),
                    "description": .string(shown.description),
                    "parameters": shown.parameters, "ordered": .bool(tool.usesWorkspace),
                    "strict": .bool(shown.isStrict),
                ]
            }
            return LentTools(
                tools: tools, instructions: toolbox.skills?.catalog ?? "", guidance: guidance,
                skills: toolbox.skills?.version, workspace: self.hasWorkspace)
        }.value
    }

    func perform(_ call: ToolCall, server: String, of lent: LentTools, at key: String, in run: RunContext) async throws
        -> String
    {
        var toolbox = self
        // The other servers need not be reached, but the names of tools depend on the servers before theirs.
        let place = self.tools.firstIndex { $0.entry == server && $0.isServer } ?? -1
        toolbox.tools = self.tools.enumerated().filter { index, tool in
            if case .function = tool.action { return tool.entry == server || place >= 0 }
            if case .actorMethod = tool.action { return tool.entry == server || place >= 0 }
            return !tool.isClients && (!tool.isServer || index <= place)
        }.map(\.element)
        toolbox = try await toolbox.listed(in: run, skills: lent.skills, isRecorded: false, checksDenials: false)
        toolbox.workspace = try await self.workspace(ofWorker: run)
        toolbox.isLent = true
        return try await toolbox.perform(call, key: key, in: run)
    }

    func instructions(ofSkills version: String?, in run: RunContext) async throws -> [String: String] {
        try await self.skills(version)?.skills.mapValues(\.instructions) ?? [:]
    }

    func apply(_ writes: [String: FileWrite], at key: String, in run: RunContext) async throws -> JSONValue {
        guard let workspace = try await self.workspace(ofWorker: run), workspace.isWorkersState else {
            throw AgentError(
                .invalidArgument, "a worker's files are the workspace only in a session, or with 'workspace: true'")
        }
        return try await workspace.apply(writes, key: key)
    }

    /// The worker has the files of its input as they were sent, so no guardrail applies to them.
    private func workspace(ofWorker run: RunContext) async throws -> Workspace? {
        self.hasWorkspace ? try await WorkspaceInputs(of: run, guardedBy: nil).workspace(of: run) : nil
    }
}

extension ToolSpec {
    fileprivate var isClients: Bool { if case .client = self.action { true } else { false } }
}
