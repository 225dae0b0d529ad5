internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

extension Pattern {
    /// The model delegates tasks to its tools, which are usually agents, until it gives a final answer.
    func supervise(_ task: String, _ prompt: Transcript, in run: RunContext) async throws -> Draft {
        var dialog = prompt.adding(
            """
            \(task)

            You supervise these workers:
            \(self.roster)
            Reply with JSON only: {"delegate": "WORKER", "task": "..."}, or {"final_answer": "..."} when you are done.
            """)
        for _ in 0..<self.spec.maxIterations {
            let reply = try await self.ask("supervisor", &dialog, streams: false, in: run)
            let order = Self.json(in: reply.modelText)
            guard order?["final_answer"] ?? .null == .null, let worker = order?["delegate"]?.string else {
                return Draft(text: order?["final_answer"]?.text ?? reply.modelText, dialog: dialog, role: "supervisor")
            }
            let result = try await self.delegate(
                order?["task"] ?? .string(task), to: worker, key: reply.key + "/0", in: run)
            try await self.renewGuidance(of: &dialog, after: [result], in: run)
            dialog = dialog.adding(reply.modelText, as: .assistant).adding(report: "\(worker) answered:\n\(result)")
        }
        throw self.exhausted
    }

    var roster: String { self.toolbox.descriptions.map { "- \($0.name): \($0.description)" }.joined(separator: "\n") }

    /// A task that is an object holds the tool's arguments.
    func delegate(_ task: JSONValue, to tool: String, key: String, in run: RunContext) async throws -> String {
        let takesQuery = self.toolbox.descriptions.first { $0.name == tool }?.parameters["properties"]?["query"] != nil
        let isArguments = task.object != nil && (!takesQuery || task["query"] != nil)
        // The text is part of the step's digest.
        let arguments: JSONValue = isArguments ? task : ["query": .string(task.string ?? task.canonical)]
        return try await self.result(of: ToolCall(id: key, name: tool, arguments: arguments.json), key: key, in: run)
            .content
    }
}
