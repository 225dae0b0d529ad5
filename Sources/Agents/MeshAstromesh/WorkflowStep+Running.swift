internal import MeshAPI
internal import MeshRuns

// The keys of a run's steps follow from the order of the calls on `RunContext`, and open runs have stored them.
extension WorkflowStep {
    /// How a step has ended.
    struct Outcome: Sendable {
        var output = JSONValue.null
        var error: String?
        /// The error's code, unless that is the error of a parallel step.
        var code: String?
        var isSkipped = false
        /// The outcomes of the parallel steps, by name.
        var parts: [String: Outcome] = [:]
        /// The error as it was recorded.
        var caught: AgentError?

        /// The recorded errors of this step and of its parallel steps.
        var failures: [AgentError] { [self.caught].compactMap(\.self) + self.parts.values.flatMap(\.failures) }

        /// What templates see in `steps`.
        var summary: [String: JSONValue] {
            let status = self.error != nil ? "error" : self.isSkipped ? "skipped" : "success"
            return [
                "status": .string(status), "output": self.output, "error": self.error.map(JSONValue.string) ?? .null,
            ]
        }

        /// What templates see in `last`, and of a parallel step.
        var json: JSONValue {
            var members = self.summary
            members["code"] = self.code.map(JSONValue.string)
            if self.isSkipped { members["skipped"] = true }
            if !self.parts.isEmpty { members["parts"] = .object(self.parts.mapValues(\.json)) }
            return .object(members)
        }
    }

    /// The step's own errors are part of the outcome.
    ///
    /// - Parameter earlier: what the step has done since it last succeeded.
    func outcome(
        given state: JSONValue, after earlier: FlowTry, in run: RunContext,
        callTool: @escaping FlowInterpreter.ToolCaller
    ) async throws -> Outcome {
        if self.retry?.isFresh == true { earlier.forget() }
        let result = try await run.catching(mayResume: true) { () -> Outcome in
            guard try self.applies(to: state, in: run) else { return Outcome(isSkipped: true) }
            let outcome = try await run.retrying(self.retry, within: earlier) { tried in
                try await ChildCall.$failsFast.withValue(ChildCall.failsFast || self.onError != .stop) {
                    try await self.perform(given: state, as: tried, in: run, callTool: callTool)
                }
            }
            _ = try Self.sizeCheck.value(.init(["input": outcome.output]))
            return outcome
        }
        switch result {
        case .success(let outcome): return outcome
        case .failure(let error):
            if self.onError != .stop { await run.warnOfFallback(for: self.name, after: error) }
            return Outcome(error: error.message, code: error.code, caught: error)
        }
    }

    /// An agent's output in the shape that Astromesh's templates expect.
    static func answer(_ output: JSONValue) throws -> JSONValue { try self.answerShape.value(.init(["input": output])) }

    private static let answerShape = FlowExpression(
        constant: "{answer: input if input is string else input | tojson, data: none if input is string else input}")
    /// Fails for an output that is too large for templates to read.
    private static let sizeCheck = FlowExpression(constant: "{output: input}")

    private func applies(to state: JSONValue, in run: RunContext) throws -> Bool {
        switch self.when {
        case nil: true
        case .template(let template): try template.holds(run.scope(of: state))
        case .noneMatched(let names): !names.contains { state["when"]?[$0] == true }
        }
    }

    private func perform(
        given state: JSONValue, as tried: FlowTry, in run: RunContext, callTool: @escaping FlowInterpreter.ToolCaller
    ) async throws -> Outcome {
        let scope = run.scope(of: state)
        switch self.action {
        case .agent(let call):
            return Outcome(output: try Self.answer(await call.output(for: call.input.value(scope), as: tried, in: run)))
        case .tool(let name, let arguments):
            var values: [String: JSONValue] = [:]
            for (key, argument) in arguments.sorted(by: { $0.key < $1.key }) {
                switch argument {
                case .template(let template): values[key] = try template.value(scope)
                case .constant(let value): values[key] = value
                }
            }
            try JSONValue.object(values).checkSize(as: "the input of \(name)")
            let input = JSONValue.object(values)
            let output = try await tried.output(for: input, isCall: true, in: run) { run in
                try await tried.noteSteps { try await callTool(name, input, run) }
            }
            return Outcome(output: output)
        case .switch(let cases):
            let chosen = try cases.first { try $0.when?.holds(scope) ?? true }
            return Outcome(output: ["goto": chosen.map { JSONValue.string($0.target) } ?? .null])
        case .wait(let timeout):
            let prompt = "The step \(self.name) waits for its payload."
            return Outcome(
                output: try await run.ask(prompt, schema: ["title": .string(self.name)], timeout: timeout).input)
        case .approval(let approval): return Outcome(output: try await approval.decision(on: self.name, scope, in: run))
        case .parallel(let steps):
            let sorted = steps.sorted { $0.name < $1.name }
            let outcomes = try await run.all(sorted) {
                try await $0.outcome(given: state, after: tried.part("step " + $0.name), in: $1, callTool: callTool)
            }
            let parts = Dictionary(zip(sorted.map(\.name), outcomes)) { first, _ in first }
            let errors = steps.filter { $0.onError != .continue }.compactMap { parts[$0.name]?.error }
            return Outcome(
                output: ["results": .object(parts.mapValues(\.output))], error: errors.first { !$0.isEmpty },
                parts: parts)
        }
    }
}

extension WorkflowStep.AgentCall {
    fileprivate func output(for input: JSONValue, as tried: FlowTry, in run: RunContext) async throws -> JSONValue {
        func call(as tried: FlowTry) async throws -> JSONValue {
            try await tried.noteSteps {
                try await run.call(self.name, input, variables: run.variables, timeout: self.timeout)
            }
        }
        guard let fallback = self.fallback else { return try await call(as: tried) }
        let result = try await ChildCall.$failsFast.withValue(true) {
            try await run.catching { try await run.retrying(fallback.retry, within: tried) { try await call(as: $0) } }
        }
        switch result {
        case .success(let output): return output
        case .failure(let error):
            let output = try await run.call(fallback.agent, input, variables: run.variables)
            await run.warnOfFallback(for: self.name, after: error)
            return output
        }
    }
}

extension WorkflowStep.Approval {
    /// The question's schema carries what the workflow routes show of the step. An expired question is a rejection.
    fileprivate func decision(on step: String, _ scope: FlowExpression.Scope, in run: RunContext) async throws
        -> JSONValue
    {
        func json(_ text: String?) -> JSONValue { text.map(JSONValue.string) ?? .null }
        let schema: JSONValue = ["type": "boolean", "title": .string(step), "x-approver": json(self.approver)]
        let result = try await run.catching {
            try await run.ask(
                self.prompt.value(scope).text, schema: schema, timeout: self.timeout, approvers: self.approvers)
        }
        switch result {
        case .success(let answer):
            return ["approved": answer.input, "approver": json(answer.by), "comment": json(answer.comment)]
        case .failure(let error) where error.has(.questionExpired):
            return ["approved": false, "approver": "system:timeout", "comment": .null]
        case .failure(let error): throw AgentError(.flowFailed, error.message)
        }
    }
}

extension FlowExpression {
    fileprivate init(constant source: StaticString) {
        do { try self.init(parsing: source.description) } catch { preconditionFailure("\(source): \(error)") }
    }
}
