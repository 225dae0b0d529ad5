internal import MeshAPI
package import MeshRuns

/// What a step has found besides its result. A stored format, like `JournalEntry`.
package struct Findings: Codable, Sendable {
    package var attachments: Attachments?
    package var sources: [RunSource]?
    /// With it, `attachments` name files of the workspace, and have no blob of their own.
    package var workspace: WorkspaceChange?
    /// These four are set only on their way from a child to its parent's step.
    package var isTruncated: Bool?
    package var account: EffectAccount?
    package var hasEffect: Bool?
    package var outline: ChildOutline?

    package init(
        attachments: Attachments? = nil, sources: [RunSource]? = nil, workspace: WorkspaceChange? = nil,
        isTruncated: Bool? = nil, account: EffectAccount? = nil, hasEffect: Bool? = nil, outline: ChildOutline? = nil
    ) {
        self.attachments = attachments
        self.sources = sources
        self.workspace = workspace
        self.isTruncated = isTruncated
        self.account = account
        self.hasEffect = hasEffect
        self.outline = outline
    }

    private enum CodingKeys: String, CodingKey {
        case attachments, sources, workspace, isTruncated, account, hasEffect, outline
    }
}

extension StepEnd {
    /// With that of a guardrail whose action is `warn`, which is recorded as its step's error.
    var allWarnings: [String] {
        guard let error = self.error, error.has(.guardrailWarning) else { return self.warnings ?? [] }
        return (self.warnings ?? []) + [error.message]
    }

    var hasWarnings: Bool { !self.allWarnings.isEmpty }

    /// With what the child of this step has found.
    package func inheriting(_ findings: Findings?) -> StepEnd {
        var end = self
        let isEmpty = findings?.sources == nil && findings?.attachments == nil && findings?.workspace == nil
        end.isTruncated = findings?.isTruncated
        end.account = findings?.account
        end.hasEffect = findings?.hasEffect
        end.outline = findings?.outline
        end.findings = isEmpty ? nil : findings
        end.findings?.isTruncated = nil
        end.findings?.account = nil
        end.findings?.hasEffect = nil
        end.findings?.outline = nil
        return end
    }
}

extension RunHistory {
    /// With the keys of their steps, in the order in which these began.
    var findings: [(key: String, findings: Findings)] {
        self.steps.values.filter { $0.end?.findings != nil }.sorted { $0.index < $1.index }.compactMap { step in
            step.end?.findings.map { (step.start.key, $0) }
        }
    }

    /// Those of its own steps and of its children.
    package var sources: [RunSource] { RunSource.merging(self.findings.flatMap { $0.findings.sources ?? [] }) }

    /// Whether the last of its model calls and children reached a token limit.
    package var endsTruncated: Bool {
        let answers = self.steps.values.filter { [.model, .agent].contains($0.start.kind) && $0.end?.error == nil }
        return answers.max { $0.index < $1.index }?.end?.isTruncated == true
    }

    /// The run's own, and then those of its steps. A text that several steps have names the first of them.
    private var warnings: [RunWarning]? {
        var warnings = self.record.warnings
        guard self.concealment != .values else { return warnings }
        for step in self.steps.values.filter({ $0.end?.hasWarnings == true }).sorted(by: { $0.index < $1.index }) {
            // A step may repeat one of the run's with more detail.
            for text in step.end?.allWarnings ?? []
            where warnings?.contains(where: { text.hasPrefix($0.message) }) != true {
                RunWarning(at: step.start.key, text).add(to: &warnings)
            }
        }
        return warnings
    }

    func addFindings(to view: inout RunView) {
        view.warnings = self.warnings
        if self.end != nil, let counts = self.record.unreceived {
            (view.unreceivedSignals, view.warnings) = (counts, (view.warnings ?? []) + [RunWarning(unreceived: counts)])
        }
        view.truncated = self.status == .completed && self.endsTruncated ? true : nil
        let sources = self.sources
        let files = self.files.map { RunFile(name: $0.name, mediaType: $0.mediaType, size: $0.size, step: $1) }
        view.sources = sources.isEmpty ? nil : sources
        view.files = files.isEmpty ? nil : files
    }
}
