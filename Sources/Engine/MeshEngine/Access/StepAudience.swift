package import MeshAPI
package import MeshJournal
internal import MeshRuns
internal import MeshStore

/// How much of a run's steps a caller reads.
///
/// The right to call an agent is not the right to read its definition, to query its documents, or to see the values
/// within its code, which may be credentials or other people's data.
package enum StepAudience: Sendable {
    case operators
    /// Gets no system prompts, no passages of `knowledge`, and no values of the steps that a worker has executed,
    /// also not by way of a request that may quote them.
    case callers
    /// Like `callers`, and gets no requests at all.
    case otherTeam
    /// Like `otherTeam`, and gets the values only of what the conversation shows too.
    case browser

    private static let hidden = JSONValue.string("[not shown]")

    package init(_ service: AgentService, reading run: RunRecord) {
        let caller = service.caller
        // Only a draft is the caller's own without a definition. A deleted agent may have been anyone's.
        let isOwnDraft = run.isDraft && service.actors.mesh.definition(named: AgentCatalog.key(of: run.agent)) == nil
        if caller.browser != nil {
            self = .browser
        } else if let namespace = caller.namespace, service.permissions.namespace(of: run.agent) != namespace,
            !isOwnDraft
        {
            self = .otherTeam
        } else {
            self = caller.role == .invoker || !caller.mayUse(run.agent) ? .callers : .operators
        }
    }

    package func note(hiding subject: String) -> String {
        self == .otherTeam
            ? "\(subject) not shown, because the agent does not belong to your namespace."
            : "\(subject) shown only to admins, observers and the agent's workers."
    }

    /// Some providers have it in `system`. The Responses API has its messages in `input`, and takes `instructions` too.
    package static func withoutSystemPrompt(_ request: JSONValue) -> JSONValue {
        guard var body = request.object else { return request }
        for name in ["system", "instructions"] where body[name] != nil { body[name] = self.hidden }
        for name in ["messages", "input"] {
            guard let messages = body[name]?.array else { continue }
            body[name] = .array(
                messages.map { message -> JSONValue in
                    guard let role = message["role"], role == "system" || role == "developer" else {
                        return message["role"] == "user" ? self.withoutRecalled(message) : message
                    }
                    return ["role": role, "content": self.hidden]
                })
        }
        return .object(body)
    }

    /// Providers have the text of recalled memory at various depths, and may have joined it to its neighbors.
    private static func withoutRecalled(_ value: JSONValue) -> JSONValue {
        if let elements = value.array { return .array(elements.map(self.withoutRecalled)) }
        if let members = value.object { return .object(members.mapValues(self.withoutRecalled)) }
        guard let text = value.string, let start = text.firstRange(of: ChatMessage.recalledMark) else { return value }
        let end = text.ranges(of: Transcript.recalledEnd).last?.upperBound ?? text.endIndex
        return .string(text[..<start.lowerBound] + self.hidden.text + text[max(end, start.upperBound)...])
    }
}
