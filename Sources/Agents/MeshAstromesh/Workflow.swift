package import MeshAPI
package import MeshDocuments
package import MeshRuns

/// The steps of Astromesh's `kind: Workflow` or of a chain, and the loop that runs them.
package struct Workflow: Sendable {
    /// Where a run of the workflow stands.
    struct State {
        enum Status: String { case completed, failed, expired, rejected }

        /// What the run started with, such as `trigger`.
        var start: [String: JSONValue]
        /// The outcomes so far, by name.
        var steps: [String: JSONValue] = [:]
        /// For each step with a condition, whether that has held.
        var matched: [String: JSONValue] = [:]
        var last: WorkflowStep.Outcome?
        var status = Status.completed
        /// A switch has jumped. As in Astromesh, its target is the last step to run.
        var isFinal = false
    }

    /// The key of the step that records the results of all steps.
    package static let summaryKey = "workflow"
    private static let stepsMax = 1_000

    package var steps: [WorkflowStep]

    package var calls: [(callee: FlowNode, input: JSONValue)] {
        self.steps.sorted { $0.name < $1.name }.flatMap(\.calls)
    }

    /// Runs the workflow with the run's input as its trigger, and returns the output of the last step.
    package func output(in run: RunContext, callTool: @escaping FlowInterpreter.ToolCaller) async throws -> JSONValue {
        let trigger: JSONValue = run.input.object == nil ? ["query": run.input] : run.input
        let state = try await self.run(from: State(start: ["trigger": trigger]), in: run, callTool: callTool)
        switch state.status {
        case .completed: return state.last?.output ?? .null
        case .rejected: throw AgentError(.rejected, "an approval of the workflow was rejected")
        case .failed, .expired:
            throw AgentError(state.last?.code ?? AgentError.Code.flowFailed.rawValue, state.last?.error ?? "")
        }
    }

    /// Runs the steps, and records their summary with a chain's `mode`.
    func run(
        from start: State, mode: String? = nil, in run: RunContext, callTool: @escaping FlowInterpreter.ToolCaller
    ) async throws -> State {
        // `on_error` and `on_reject` may jump back.
        let limit = min(FlowNode.iterationsMax, 100 * self.steps.count)
        var state = start
        var index = 0
        var tries = FlowTry(in: run)
        for _ in 0..<limit {
            let step = self.steps[index]
            // Open runs have stored their steps under the even branches: `0/`, `2/` and so on.
            let branch = run.branch()
            _ = run.branch()
            // A jump back to a step that has failed is a further try of it.
            let earlier = tries.part(String(index))
            let outcome = try await step.outcome(
                given: state.json(before: step), after: earlier, in: branch, callTool: callTool)
            if outcome.error == nil, !outcome.isSkipped { earlier.forget() }
            for failure in outcome.failures { tries.keepCompleted(after: failure) }
            try state.add(outcome, of: step)
            guard let next = self.next(after: index, outcome, &state) else {
                _ = try await run.step("summary", key: Self.summaryKey) { [state] _ in state.summary(mode: mode) }
                return state
            }
            index = next
        }
        throw AgentError(
            .maxIterations, "the workflow was not done after \(limit) steps",
            hint: "check the steps that on_error and on_reject jump back to")
    }

    /// The index of the step that runs next, or nil at the end.
    private func next(after index: Int, _ outcome: WorkflowStep.Outcome, _ state: inout State) -> Int? {
        func position(_ name: String) -> Int? { self.steps.firstIndex { $0.name == name } }
        let step = self.steps[index]
        let following = index + 1 < self.steps.count ? index + 1 : nil
        guard outcome.error == nil else {
            switch state.isFinal ? .stop : step.onError {
            case .continue: return following
            case .goto(let target): return position(target)
            case .stop:
                state.status = outcome.code == "question_expired" ? .expired : .failed
                return nil
            }
        }
        switch step.action {
        case .switch where !state.isFinal:
            guard let target = outcome.output["goto"]?.string else { return following }
            state.isFinal = true
            return position(target)
        case .approval(let approval) where !outcome.isSkipped && outcome.output["approved"] != true:
            state.isFinal = false
            if approval.onReject == nil { state.status = .rejected }
            return approval.onReject.flatMap(position)
        case .wait, .approval:
            state.isFinal = false
            return following
        case .agent, .tool, .switch, .parallel: return state.isFinal ? nil : following
        }
    }
}

extension Workflow.State {
    /// What the templates of a step see.
    fileprivate func json(before step: WorkflowStep) -> JSONValue {
        var members = self.start
        (members["steps"], members["when"]) = (.object(self.steps), .object(self.matched))
        (members["next"], members["final"]) = (.string(step.name), .bool(self.isFinal))
        if let last = self.last { (members["last"], members["status"]) = (last.json, .string(self.status.rawValue)) }
        return .object(members)
    }

    fileprivate mutating func add(_ outcome: WorkflowStep.Outcome, of step: WorkflowStep) throws {
        self.last = outcome
        for (name, part) in outcome.parts { self.steps[name] = part.json }
        self.steps[step.name] = .object(outcome.summary)
        if step.when != nil { self.matched[step.name] = .bool(!outcome.isSkipped) }
        for part in step.parallel where part.when != nil {
            self.matched[part.name] = .bool(outcome.parts[part.name]?.isSkipped != true)
        }
        try JSONValue.object(self.steps).checkSize(as: "the output of the workflow's steps")
    }

    /// Outputs that are too large to record together are left out; the children's runs have them.
    fileprivate func summary(mode: String?) -> JSONValue {
        var summary: [String: JSONValue] = ["status": .string(self.status.rawValue), "steps": .object(self.steps)]
        summary["mode"] = mode.map(JSONValue.string)
        if (try? JSONValue.object(summary).checkSize(as: "")) == nil {
            summary["steps"] = .object(self.steps.mapValues { ["status": $0["status"] ?? .null, "output": .null] })
        }
        return .object(summary)
    }
}

extension Workflow {
    package init(_ spec: FieldReader) throws {
        self.steps = try spec.required("steps")
        guard 1...Self.stepsMax ~= self.steps.count else {
            throw spec.error("steps", "must list 1 to \(Self.stepsMax) steps")
        }
        if try spec.optional("trigger") ?? "api" != "api" {
            spec.warn("trigger", "is not supported: only a call starts the workflow")
        }
        try spec.ignoreUnsupported("observability")
        var seen: Set<String> = []
        for step in self.steps + self.steps.flatMap(\.parallel) where !seen.insert(step.name).inserted {
            throw spec.error("steps", "repeats the name '\(step.name)'")
        }
        let names = Set(self.steps.map(\.name))
        for step in self.steps {
            for (target, _) in step.jumps where !names.contains(target) {
                throw spec.error("steps", "has no step '\(target.prefix(64))', which '\(step.name)' goes to")
            }
        }
    }
}
