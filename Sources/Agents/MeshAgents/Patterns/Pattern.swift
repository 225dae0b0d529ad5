internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshRuns

/// How an agent gets from its input to an answer. Each pattern is a function in a file of its own.
struct Pattern: Sendable {
    enum Kind: String, CaseIterable, Sendable {
        case react, pipeline, supervisor, swarm
        case planAndExecute = "plan_and_execute"
        case parallelFanOut = "parallel_fan_out"
    }

    /// A pattern's result, before the output schema and the guardrails.
    struct Draft: Sendable {
        var text: String
        /// What readers have of it.
        var streamed = ""
        /// What led to it, in case the model must correct it.
        var dialog: Transcript
        var role: String
        /// What the model wants back with the text.
        var reasoning: Reasoning?
    }

    @Boxed var spec: AgentSpec
    var model: any ChatModel
    @Boxed var toolbox: Toolbox
    var client = ClientRequest()
    /// The caller's schema for the answer, if it replaces the agent's.
    var format: JSONValue?
    /// The result is only material for `converse`, so it does not stream.
    var isPreliminary = false

    /// What the model is told about the answer.
    var schema: JSONValue? { self.format ?? self.spec.outputSchema?.json }

    func run(_ run: RunContext) async throws -> JSONValue { try await self.serving(run).answer(in: run) }

    private func answer(in run: RunContext) async throws -> JSONValue {
        let task = run.input.text
        let question = ChatMessage(.user, task, files: run.files)
        // A run that ends in calls of the caller's tools leaves its session to the run that gets the results.
        let converses = !self.client.tools.isEmpty || self.client.turnCount > 0
        if converses { try SessionRun(of: run).leaveConversationToCaller() } else { run.remember(question) }
        let prompt = try await Prompt(
            spec: self.spec, model: self.model, schema: self.schema, usesSession: self.client.hasHistory != true,
            toolbox: self.toolbox
        ).transcript(in: run)
        var draft: Draft
        if converses {
            var dialog = prompt.adding(task)
            var turn = SuppliedConversation(of: run).turn.paired
            if self.spec.pattern != .react, turn.isEmpty || turn.last?.role == .assistant {
                var preliminary = self
                preliminary.isPreliminary = true
                let given = turn.last.map { "\n\nThis answer has been given:\n\n" + $0.content } ?? ""
                let work = try await preliminary.draft(task + given, prompt, in: run).text
                dialog = prompt.adding(
                    "\(task)\n\nThis answer has been drafted:\n\n\(work)\n\nGive it, or call the tools that it needs.")
            }
            dialog.append(turn)
            if turn.last?.role == .assistant, !self.spec.model.answersAfterAnswer {
                dialog.append([ChatMessage(.user, "Continue as your instructions say.")])
            }
            draft = try await self.converse(dialog, turn: &turn, in: run)
            for message in [question] + turn { run.remember(message) }
        } else {
            draft = try await self.draft(task, prompt, in: run)
        }
        let value = try await self.value(of: &draft, in: run)
        let output = try await self.spec.guardrails.output(value, in: run)
        // The rules have seen only the value, and not the prose that a model may put around its JSON.
        let text = self.spec.guardrails.outputRules.isEmpty ? draft.text : output.text
        if draft.streamed.isEmpty, !text.isEmpty {
            _ = try await run.step("answer") { step in
                step.chunk(text)
                return JSONValue.null
            }
        }
        var answer = ChatMessage(.assistant, text)
        answer.reasoning = draft.reasoning
        run.remember(answer)
        return output
    }

    private func draft(_ task: String, _ prompt: Transcript, in run: RunContext) async throws -> Draft {
        switch self.spec.pattern {
        case .react: try await self.react("reasoner", prompt.adding(task), isFinal: true, steers: true, in: run)
        case .planAndExecute: try await self.planAndExecute(task, prompt, in: run)
        case .parallelFanOut: try await self.fanOut(task, prompt, in: run)
        case .pipeline: try await self.pipeline(task, prompt, in: run)
        case .supervisor: try await self.supervise(task, prompt, in: run)
        case .swarm: try await self.swarm(task, prompt, in: run)
        }
    }

    /// The last step of a pattern that has gathered results.
    func synthesize(
        _ task: String, from results: [(task: String, result: String)], _ prompt: Transcript, in run: RunContext
    )
        async throws -> Draft
    {
        var dialog = prompt.adding(
            "\(task)\n\nThis work has been done for the request above:\n\n\(Self.report(results))\n\nNow answer the request."
        )
        let reply = try await self.ask(
            "synthesizer", &dialog, schema: self.schema, streams: true, in: run)
        return Draft(text: reply.modelText, streamed: reply.text, dialog: dialog, role: "synthesizer")
    }

    static func report(_ results: [(task: String, result: String)]) -> String {
        results.map { "## \($0.task)\n\($0.result)" }.joined(separator: "\n\n")
    }

    /// Asks the planner until `read` accepts its JSON. Nil if it answers in prose, which the run shows as a failed step.
    func plan<Plan>(_ dialog: Transcript, in run: RunContext, read: (JSONValue) -> Plan?) async throws -> Plan? {
        var dialog = dialog
        for repairs in 0... {
            let text = try await self.ask("planner", &dialog, streams: false, in: run).modelText
            if let plan = Self.json(in: text).flatMap(read) { return plan }
            guard text.contains(where: "{[".contains) else { break }
            guard repairs < self.spec.maxRepairs else {
                throw AgentError(
                    .invalidPlan, "the planner gave no valid JSON plan in \(repairs + 1) tries",
                    hint: "give the role 'planner' a stronger model, or raise orchestration.max_repairs")
            }
            dialog = dialog.adding(text, as: .assistant).adding(
                "That is not valid JSON of the requested form. Try again.")
        }
        try await run.warn(
            AgentError(.invalidPlan, "the planner answered without JSON, so the request is the only step"),
            kind: "plan")
        return nil
    }

    var exhausted: AgentError {
        AgentError(
            .maxIterations, "the model still called tools after \(self.spec.maxIterations) iterations",
            hint: "raise orchestration.max_iterations, or tell the model in its prompt when to answer")
    }

    /// An answer that breaks the output schema goes back to the model.
    private func value(of draft: inout Draft, in run: RunContext) async throws -> JSONValue {
        guard let schema = self.spec.outputSchema else { return .string(draft.text) }
        var repairs = 0
        while true {
            let value = Self.json(in: draft.text)
            let violations = (value.map(schema.violations) ?? ["it is not JSON"]).prefix(8).joined(separator: "; ")
            if let value, violations.isEmpty { return value }
            guard repairs < self.spec.maxRepairs else {
                let name = self.format == nil ? "output_schema" : "the requested format"
                throw AgentError(
                    .invalidOutput, "the model's answer does not match \(name): \(violations)",
                    hint: "simplify the schema, use a stronger model, or raise orchestration.max_repairs")
            }
            repairs += 1
            draft.dialog = draft.dialog.adding(draft.text, as: .assistant).adding(
                "That answer is invalid: \(violations). Answer again, with only JSON that matches the schema.")
            let reply = try await self.ask(draft.role, &draft.dialog, schema: self.schema, streams: true, in: run)
            draft.text = reply.modelText
            draft.streamed = reply.text
            draft.reasoning = reply.value.reasoning
        }
    }
}
