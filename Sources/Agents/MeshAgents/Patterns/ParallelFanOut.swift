internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

extension Pattern {
    private static let subtasksMax = 16

    /// A planner splits the request, workers do the parts at the same time, and a synthesizer answers.
    func fanOut(_ task: String, _ prompt: Transcript, in run: RunContext) async throws -> Draft {
        let request = """
            \(task)

            Do not answer yet. Split the request above into 2 to 4 independent subtasks, as a JSON list of strings only.
            """
        let planned = try await self.plan(prompt.adding(request), in: run) { plan -> [String]? in
            guard let entries = (plan["subtasks"] ?? plan).array, 1...Self.subtasksMax ~= entries.count else {
                return nil
            }
            return entries.map(\.text)
        }
        let subtasks = planned ?? [task]
        let drafts: [Draft] = try await run.all(subtasks) { subtask, branch in
            let dialog = prompt.adding("The request: \(task)\n\nDo only this part: \(subtask)")
            return try await self.react("worker", dialog, in: branch)
        }
        let renewed = try await self.prompt(prompt, after: drafts, in: run)
        return try await self.synthesize(task, from: zip(subtasks, drafts).map { ($0, $1.text) }, renewed, in: run)
    }
}
