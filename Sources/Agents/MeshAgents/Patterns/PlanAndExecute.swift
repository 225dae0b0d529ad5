internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

extension Pattern {
    private struct PlanStep: Sendable {
        var task: String
        /// The indexes of the earlier steps whose results it needs.
        var needs: [Int] = []
    }

    private static let planStepsMax = 32

    /// A planner lists steps, workers do them, and a synthesizer answers. Independent steps run at the same time.
    func planAndExecute(_ task: String, _ prompt: Transcript, in run: RunContext) async throws -> Draft {
        let tools = self.toolbox.descriptions.map(\.name).joined(separator: ", ")
        let request = """
            \(task)

            Do not answer yet. Plan the work for the request above in at most \(Self.planStepsMax) steps, as JSON only: \
            {"steps": [{"step": 1, "description": "...", "tool": null, "depends_on": []}]}. \
            In depends_on, list the earlier steps whose results a step needs. Tools: \(tools.isEmpty ? "none" : tools).
            """
        let steps = try await self.plan(prompt.adding(request), in: run, read: Self.steps) ?? [PlanStep(task: task)]
        var results: [Int: String] = [:]
        var prompt = prompt
        while results.count < steps.count {
            let known = results
            let ready = steps.indices.filter { known[$0] == nil && steps[$0].needs.allSatisfy { known[$0] != nil } }
            let drafts: [Draft] = try await run.all(ready) { [prompt] index, branch in
                let earlier = Self.report(steps[index].needs.map { (steps[$0].task, known[$0] ?? "") })
                let parts = ["The request: \(task)", earlier, "Do only this step: \(steps[index].task)"]
                let dialog = prompt.adding(parts.filter { !$0.isEmpty }.joined(separator: "\n\n"))
                return try await self.react("worker", dialog, in: branch)
            }
            for (index, draft) in zip(ready, drafts) { results[index] = draft.text }
            prompt = try await self.prompt(prompt, after: drafts, in: run)
        }
        return try await self.synthesize(
            task, from: steps.indices.map { (steps[$0].task, results[$0] ?? "") }, prompt, in: run)
    }

    /// A step without `depends_on` needs all earlier ones. Later and unknown steps do not count, so there is no cycle.
    private static func steps(in plan: JSONValue) -> [PlanStep]? {
        guard let entries = (plan["steps"] ?? plan).array, 1...self.planStepsMax ~= entries.count else { return nil }
        let ids = entries.enumerated().map { $1["step"]?.text ?? String($0 + 1) }
        var steps: [PlanStep] = []
        for (index, entry) in entries.enumerated() {
            guard let description = (entry["description"] ?? entry).string else { return nil }
            let named = entry["depends_on"].map { ($0.array ?? [$0]).map(\.text) }
            let tool = entry["tool"]?.string.map { " (use the tool \($0))" } ?? ""
            steps.append(
                PlanStep(task: description + tool, needs: (0..<index).filter { named?.contains(ids[$0]) ?? true }))
        }
        return steps
    }
}
