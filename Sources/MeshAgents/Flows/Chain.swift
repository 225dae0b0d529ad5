internal import MeshAPI
internal import MeshDocuments

/// An agent's `spec.chain`: agents that run after it has answered. They do not change its answer.
struct Chain: Sendable, Decodable {
    struct Link: Sendable, Decodable {
        var step: WorkflowStep
        var isDefault: Bool

        init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            self.step = try WorkflowStep(name: fields.agentName("agent"), fields, input: "{{ output.answer }}")
            self.isDefault = try fields.optional("default") ?? false
            guard !self.isDefault || self.step.when == nil else {
                throw fields.error("when", "cannot be combined with 'default'")
            }
            guard !["stop", "fail", "continue"].contains(self.step.onError ?? "stop") else { return }
            // The agent that `on_error` names gets the same input.
            let calls = self.step.action.parts
            let call = self.step.retry.map { Flow.retry(calls[1], $0) } ?? calls[1]
            let guarded = Flow.fallback(call, to: .subflow(try fields.agentName("on_error")))
            (self.step.action, self.step.retry, self.step.onError) = (.steps([calls[0], guarded, calls[2]]), nil, nil)
        }
    }

    let mode: String
    let depthMax: Int
    let links: [Link]
    let flow: Flow

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.mode = try fields.choice("mode", among: ["sequential", "parallel"]) ?? "sequential"
        self.depthMax = try fields.integer("max_depth", in: 1...1_000) ?? 5
        self.links = try fields.required("on_complete")
        guard 1...32 ~= self.links.count, self.links.count(where: \.isDefault) <= 1,
            Set(self.links.map(\.step.name)).count == self.links.count
        else { throw fields.error("on_complete", "must list 1 to 32 different agents, with at most one default") }

        var steps = self.links.filter { !$0.isDefault }.map(\.step)
        let matched = steps.filter { $0.when != nil }.map { "when['\($0.name)'] or " }.joined()
        if self.mode == "parallel", !steps.isEmpty {
            var group = WorkflowStep(parallel: steps)
            group.runInParallel()
            steps = [group]
        }
        if var step = self.links.first(where: \.isDefault)?.step {
            step.when = try FlowExpression(parsing: "not (\(matched)false)")
            steps.append(step)
        }
        self.flow = Workflow(steps: steps).flow(from: "input")
    }

    func run(after output: JSONValue, in run: RunContext) async throws {
        let interpreter = FlowInterpreter()
        let answer = try await interpreter.run(WorkflowStep.answer, output, in: run)
        let start: JSONValue = [
            "trigger": ["query": .string(run.input.text)], "output": answer,
            "steps": .object([run.agent: ["output": answer]]),
        ]
        try await Workflow.record(interpreter.run(self.flow, start, in: run), mode: self.mode, in: run)
    }
}

extension WorkflowStep {
    /// No agent can have this name.
    fileprivate init(parallel: [WorkflowStep]) {
        self.name = "_parallel"
        self.action = .steps([])
        self.parallel = parallel
    }
}
