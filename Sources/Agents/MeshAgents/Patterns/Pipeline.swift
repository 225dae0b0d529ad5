internal import MeshJournal
internal import MeshRuns

extension Pattern {
    static let stagesDefault = ["analyze", "process", "synthesize"]

    /// Each stage works on the output of the one before, with the models of the role `stage:NAME`.
    func pipeline(_ task: String, _ prompt: Transcript, in run: RunContext) async throws -> Draft {
        var draft = Draft(text: task, dialog: prompt, role: "")
        for (index, stage) in self.spec.stages.enumerated() {
            let isFinal = index == self.spec.stages.count - 1
            let parts = [
                "The request: \(task)", index == 0 ? "" : "The output of the previous stage:\n\(draft.text)",
                "Carry out the stage '\(stage)'." + (isFinal ? " Your output is the final answer." : ""),
            ]
            var dialog = prompt.adding(parts.filter { !$0.isEmpty }.joined(separator: "\n\n"))
            dialog.guidance = draft.dialog.guidance
            draft = try await self.react("stage:\(stage)", dialog, isFinal: isFinal, in: run)
        }
        return draft
    }
}
