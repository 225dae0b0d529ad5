internal import MeshAPI
package import MeshJournal
internal import MeshPlacement
internal import MeshRuns
internal import MeshStore

extension Permissions {
    /// Nil if the caller reads all of the run.
    package func concealment(of record: RunRecord) -> Concealment? {
        guard let tags = record.tags else { return nil }
        func isCaller(_ agent: String) -> Bool { !self.operates(agent, isDraft: tags.isOfDraft) }
        if tags.guardedBy?.contains(where: isCaller) == true { return .values }
        return tags.isGuarded == true && isCaller(record.agent) ? .workings : nil
    }

    /// An empty history that takes in only what the caller may read.
    package func history(_ id: String, _ record: RunRecord) -> RunHistory {
        var history = RunHistory(id: id, record: record, concealment: self.concealment(of: record))
        history.isForBrowser = self.caller.browser != nil
        return history
    }

    /// What a reader of a session gets of an exchange. Tools' arguments and results, and summaries of them, have passed
    /// no guardrail. Reasoning is kept for its model only.
    package func shown(_ exchange: Exchange, of agent: String) -> [ExchangeMessage] {
        let isOperator = self.operates(agent, isDraft: false)
        let isGuarded = self.conceals(toolsOf: agent)
        let hasOwnRecall = self.engine.agent(agent)?.contract.tools.contains(RecallTool.name) == true
        return exchange.messages.compactMap { message in
            guard message.mark != .note, message.mark != .unchecked,
                isOperator || exchange.isWorkers != true || message.isTalk
            else { return nil }
            var message = message
            message.chat.reasoning = nil
            if self.caller.browser != nil { message.chat = message.chat.forBrowser(hasOwnRecall: hasOwnRecall) }
            guard isGuarded else { return message }
            message.chat.toolCalls = message.chat.toolCalls?.map { ToolCall(id: $0.id, name: $0.name, arguments: "{}") }
            if message.chat.role == .tool || message.chat.role == .system {
                message.chat.content = Concealment.placeholder
                message.chat.files = nil
            }
            return message
        }
    }

    /// Whether the caller may not read what the tools of the agent's sessions were given, and have returned.
    package func conceals(toolsOf agent: String) -> Bool {
        // An agent that was deleted may have had guardrails.
        !self.operates(agent, isDraft: false)
            && (try? self.service.catalog.find(agent, in: self.actors.mesh))?.agent.isGuarded != false
    }

    /// Files that are put pass no guardrail, so only who could remove the rules may put them.
    package func checkMayPutFiles(for agent: String) throws {
        try self.checkMayUse(agent)
        guard try self.service.definition(of: agent).agent.checksInput else { return }
        guard self.caller.role != .admin || !self.operates(agent, isDraft: false) else { return }
        throw AccessError(
            .forbidden, "\(agent) has input guardrails, so only its admins may put files",
            hint: "send the files with a run, where the guardrails check them")
    }

    /// Whether the caller is more to the agent than one who calls it. A draft without a definition is its caller's own.
    private func operates(_ agent: String, isDraft: Bool) -> Bool {
        guard self.caller.role != .invoker, self.caller.mayUse(agent) else { return false }
        return self.caller.sees(namespace: self.namespace(of: agent))
            || isDraft && self.service.namespaces.mesh.allDefinitions[AgentCatalog.key(of: agent)] == nil
    }
}
