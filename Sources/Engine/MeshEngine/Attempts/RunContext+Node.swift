package import MeshAPI
package import MeshJournal
package import MeshRuns
internal import Synchronization

// What agents in the daemon use most of their `NodeRun`.
extension RunContext {
    package var owner: String? { self.host.node?.owner }
    package var actsFor: String? { self.host.node?.actsFor }
    package var endUser: EndUser? { self.host.node?.user.map { EndUser($0, owner: self.owner) } }
    package var isTrial: Bool { self.host.node?.isTrial == true }
    package var files: [ChatFile] { self.host.node?.inputFiles ?? [] }
    package var earlierFiles: [ChatFile] { self.host.node?.earlierFiles ?? [] }

    /// Returns what hides the team's secrets in a tool's result, as they are when it is called.
    package var teamsRedactor: @Sendable () -> Redactor {
        // A connection that a tool opens may keep this function for longer than the run lasts.
        { [weak attempt = self.host.node as? Attempt] in attempt?.teamsRedactor(forStepOfKind: .tool) ?? Redactor() }
    }

    package func files(ofStep key: String) -> [ChatFile] { self.host.node?.files(ofStep: key) ?? [] }
    package func hasAccepted(toolCall key: String) -> Bool { self.host.node?.hasAccepted(toolCall: key) == true }
    package func replays(tool: String) -> Bool { self.host.node?.replays(tool: tool) == true }
    /// Use it inside a step, and never record it.
    package func providerKey() async throws -> ProviderKey? { try await self.host.node?.providerKey() }
    /// Notes the run's question or its answer for the session's conversation.
    package func remember(_ message: ChatMessage) { self.host.node?.remember(message) }

    /// Whether the child of this step, which has ended, gave an answer that was cut off at its token limit.
    package func wasTruncated(step key: String) -> Bool {
        (self.host.node as? Attempt)?.children.withLock { $0.truncated.contains(key) } == true
    }

    package var acceptsPartialAnswer: Bool { (self.host.node as? Attempt)?.acceptsPartialAnswer == true }

    /// The error with which an earlier attempt has refused the arguments of the tool call with this key.
    package func refusal(ofToolCall key: String) -> AgentError? {
        guard let step = (self.host.node as? Attempt)?.history.steps[key],
            step.start.kind == .tool, step.start.digest == nil, step.start.node == nil, step.start.copy != .optional,
            let error = step.end?.error, error.has(.invalidArguments)
        else { return nil }
        return error
    }

    /// What an earlier attempt has decided for a tool call. Nil if the journal does not show it.
    package func wasApprovalAsked(forCall key: String) -> Bool? {
        guard let attempt = self.host.node as? Attempt else { return nil }
        func step(_ key: String) -> RunHistory.Step? {
            // A worker chooses the keys of its own steps, and a retry's optional copy may be of another call.
            attempt.history.steps[key].flatMap { $0.start.node == nil && $0.start.copy != .optional ? $0 : nil }
        }
        if step(key + "/approval") != nil { return true }
        let limit = step(key + "/limit")
        return step(key) != nil || limit?.start.kind == .rateLimit && limit?.end?.error != nil ? false : nil
    }

    package func conversation(lastExchanges count: Int) async throws -> [ChatMessage] {
        try await self.host.node?.conversation(lastExchanges: count) ?? []
    }

    package func bytes(of file: ChatFile) async throws -> [UInt8] {
        guard let bytes = try await self.host.node?.bytes(of: file) else {
            throw AgentError(.notFound, "it is no longer stored")
        }
        return bytes
    }

    /// Shows a problem as a failed step, and lets the run continue.
    package func warn(_ problem: AgentError, kind: String, name: String? = nil, key: String? = nil) async throws {
        do { _ = try await self.step(kind, name: name, key: key) { _ -> Bool in throw problem } } catch is AgentError {}
    }
}

extension RunContext {
    /// Nil unless a browser's token has started the run, or has started or answered one above it.
    package var uninvitedNames: UninvitedNames? { (self.host.node as? Attempt)?.record.tags?.uninvited }
}
