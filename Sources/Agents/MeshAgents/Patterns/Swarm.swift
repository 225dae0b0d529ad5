internal import MeshAPI
internal import MeshJournal
internal import MeshModels
internal import MeshRuns

extension Pattern {
    /// The model answers or hands the request off. It then continues as that agent, with the models of the role of
    /// that name if there is one. A tool of that name is called first, and the model sees its result.
    func swarm(_ task: String, _ prompt: Transcript, in run: RunContext) async throws -> Draft {
        var role = "reasoner"
        var dialog = prompt.adding(
            """
            \(task)

            You are the agent 'default' of a team with these members:
            \(self.roster)
            Answer the request above, or hand it off with JSON only: {"handoff": "MEMBER", "context": "..."}.
            """)
        for handoffs in 0..<self.spec.maxIterations {
            let draft = try await self.react(role, dialog, in: run)
            guard let order = Self.json(in: draft.text), let next = order["handoff"]?.string else { return draft }
            dialog = draft.dialog
            var note = "You are now the agent '\(next)'. Answer the request, or hand it off again."
            if self.toolbox.descriptions.contains(where: { $0.name == next }) {
                let context = order["context"] ?? .string(task)
                let result = try await self.delegate(context, to: next, key: "handoff#\(handoffs)", in: run)
                try await self.renewGuidance(of: &dialog, after: [result], in: run)
                note = "\(next) answered:\n\(result)\n\n\(note)"
            }
            role = self.spec.model.hasRole(next) || self.spec.roleMap[next] != nil ? next : "reasoner"
            dialog = dialog.adding(draft.text, as: .assistant).adding(report: note)
        }
        throw self.exhausted
    }
}
