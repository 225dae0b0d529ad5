internal import MeshAPI
internal import MeshRuns

/// What a reader does not get of a run that it may see, because guardrails keep text out of an answer.
///
/// The rules cannot be applied to everything that has led to the answer, so its callers do not get that at all.
package enum Concealment: Sendable {
    /// The run has such guardrails. The errors of its tools and children lose their texts.
    case workings
    /// A run above it has them. Only its status, usage, questions and the outline of its steps remain.
    case values

    package static let placeholder = "[withheld by a guardrail]"

    func applied(to record: RunRecord) -> RunRecord {
        guard self == .values else { return record }
        var record = record
        record.reported = nil
        record.attachments = nil
        record.warnings = nil
        return record
    }

    func applied(to entry: JournalEntry, in history: RunHistory) -> JournalEntry {
        switch entry {
        case .ended(var end):
            let kind = history.steps[end.key]?.start.kind
            guard kind != .question, self == .values || [.tool, .agent, .actor, .remoteAgent].contains(kind) else {
                break
            }
            end.error = end.error.map(Self.withoutText)
            end.network = nil
            if self == .values {
                end.result = nil
                end.exact = nil
                end.text = nil
                end.findings = nil
                end.record = nil
                end.changes = nil
            }
            return .ended(end)
        case .wrote(let key, let write): return .wrote(step: key, write: write.concealed)
        case .accepted where self == .values: return .accepted(input: RawJSON.null, variables: nil)
        case .began(var start) where self == .values:
            start.arguments = nil
            start.message = nil
            return .began(start)
        case .finished(var end) where self == .values:
            end.output = nil
            end.exact = nil
            end.outputStep = nil
            end.error = end.error.map(Self.withoutText)
            return .finished(end)
        default: break
        }
        return entry
    }

    private static func withoutText(_ error: AgentError) -> AgentError {
        error == .canceled ? error : AgentError(error.code, self.placeholder)
    }
}

extension RunTags {
    package var isOfDraft: Bool { self.labels?[Trial.label] == Trial.draft }
}

extension RunRequest {
    /// For a child of a run of this agent, whose guardrails cover what the child gets and returns.
    package mutating func conceal(below agent: String) {
        var tags = self.tags ?? RunTags()
        if tags.guardedBy?.contains(agent) != true { tags.guardedBy = (tags.guardedBy ?? []) + [agent] }
        self.tags = tags
    }
}
