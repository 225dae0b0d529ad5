package import MeshAPI
internal import MeshDocuments
package import MeshRuns

/// An agent's `spec.chain`: agents that run after it has answered. They do not change its answer.
package struct Chain: Sendable, Decodable {
    package struct Link: Sendable, Decodable {
        package var step: WorkflowStep
        package var isDefault: Bool

        /// The source of its condition.
        package var when: String? { if case .template(let template) = self.step.when { template.source } else { nil } }

        package init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            var call = try WorkflowStep.AgentCall(fields, input: "{{ output.answer }}")
            self.step = try WorkflowStep(name: call.name, .agent(call), fields)
            self.isDefault = try fields.optional("default") ?? false
            guard !self.isDefault || self.step.when == nil else {
                throw fields.error("when", "cannot be combined with 'default'")
            }
            // In a link, `on_error` names an agent and not a step.
            guard case .goto = self.step.onError else { return }
            call.fallback = (try fields.agentName("on_error"), self.step.retry)
            self.step = WorkflowStep(name: call.name, action: .agent(call), when: self.step.when)
        }
    }

    package let mode: String
    package let depthMax: Int
    package let links: [Link]
    package let workflow: Workflow

    package init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.mode = try fields.choice("mode", among: ["sequential", "parallel"]) ?? "sequential"
        self.depthMax = try fields.integer("max_depth", in: 1...1_000) ?? 5
        self.links = try fields.required("on_complete")
        guard 1...32 ~= self.links.count, self.links.count(where: \.isDefault) <= 1,
            Set(self.links.map(\.step.name)).count == self.links.count
        else { throw fields.error("on_complete", "must list 1 to 32 different agents, with at most one default") }

        var steps = self.links.filter { !$0.isDefault }.map(\.step)
        let conditional = steps.filter { $0.when != nil }.map(\.name)
        // No agent can have this name.
        if self.mode == "parallel", !steps.isEmpty {
            steps = [WorkflowStep(name: "_parallel", action: .parallel(steps))]
        }
        if var step = self.links.first(where: \.isDefault)?.step {
            step.when = .noneMatched(conditional)
            steps.append(step)
        }
        self.workflow = Workflow(steps: steps)
    }

    package func run(after output: JSONValue, in run: RunContext) async throws {
        let answer = try WorkflowStep.answer(output)
        let state = Workflow.State(
            start: ["trigger": ["query": .string(run.input.text)], "output": answer],
            steps: [run.agent: ["output": answer]])
        _ = try await self.workflow.run(from: state, mode: self.mode, in: run) { try await $2.call($0, $1) }
    }
}
