internal import MeshAPI
internal import MeshDocuments

/// The steps of Astromesh's `kind: Workflow`, which become a loop over a state with the name of the next step.
///
/// The state has `trigger`, `steps` and `when` for templates; `next`; `last`, the latest step's result; `status`;
/// and `final`, which is set when a switch has jumped: as in Astromesh, its target is the last step to run.
struct Workflow: Sendable {
    /// The key of the step that records the results of all steps.
    static let summaryKey = "workflow"
    private static let stepsMax = 1_000

    var steps: [WorkflowStep]

    func flow(from start: String) -> Flow {
        let names = self.steps.map { "'\($0.name)'" } + ["none"]
        var cases: [String: Flow] = [:]
        for (index, step) in self.steps.enumerated() { cases[step.name] = Self.advance(step, to: names[index + 1]) }
        let body = Flow.steps([
            .branch(cases, by: try? FlowExpression(parsing: "next")),
            .expression("{'done': input} if next is none else {'continue': input}"),
        ])
        return .steps([
            .expression("(\(start)) | combine({when: {}, next: \(names[0]), final: false})"),
            .expression("input | combine({steps: steps | default({})})"),
            // `on_error` and `on_reject` may jump back.
            .loop(body, iterationsMax: min(Flow.iterationsMax, 100 * self.steps.count)),
        ])
    }

    /// Runs a step, stores its result, and chooses the next one.
    private static func advance(_ step: WorkflowStep, to following: String) -> Flow {
        let matched = ([(step, "result")] + step.parallel.map { ($0, "result.parts['\($0.name)']") })
            .filter { $0.0.when != nil }.map { "'\($0.0.name)': not \($0.1).skipped" }
        let stored = "'\(step.name)': {status: result.status, output: result.output, error: result.error}"
        let store = Flow.expression(
            """
            state | combine({last: result, when: state.when | combine({\(matched.joined(separator: ", "))}), \
            steps: state.steps | combine(result.parts | default({})) | combine({\(stored)})})
            """)
        func go(_ target: String, _ more: String = "") -> String { "{next: \(target), status: 'completed'\(more)}" }
        func stop(_ status: String) -> String { "{next: none, status: \(status)}" }

        let failure = stop("'expired' if last.code == 'question_expired' else 'failed'")
        let onError =
            switch step.onError {
            case nil, "fail", "stop": failure
            case "continue": "(\(failure) if final else \(go(following)))"
            case let target?: "(\(failure) if final else \(go("'\(target)'")))"
            }
        let onward = go("none if final else \(following)")
        let resumed = go(following, ", final: false")
        let onSuccess =
            switch step.type {
            case "switch":
                "(\(go("last.output.goto", ", final: true")) if last.output.goto and not final else \(onward))"
            case "wait": resumed
            case "approval":
                "(\(resumed) if last.skipped or last.output.approved else "
                    + (step.onReject.map { go("'\($0)'", ", final: false") } ?? stop("'rejected'")) + ")"
            default: onward
            }
        return .steps([
            .fields(["state": .steps([]), "result": step.result]), store,
            .expression("input | combine(\(onError) if last.status == 'error' else \(onSuccess))"),
        ])
    }

    /// Records the results of the steps in the final state, and returns the output of the last one.
    static func output(of state: JSONValue, in run: RunContext) async throws -> JSONValue {
        try await self.record(state, in: run)
        switch state["status"]?.string {
        case "completed": return state["last"]?["output"] ?? .null
        case "rejected": throw AgentError("rejected", "an approval of the workflow was rejected")
        default:
            throw AgentError(state["last"]?["code"]?.string ?? "flow_failed", state["last"]?["error"]?.text ?? "")
        }
    }

    /// Outputs that are too large to record together are left out; the children's runs have them.
    static func record(_ state: JSONValue, mode: String? = nil, in run: RunContext) async throws {
        var summary: [String: JSONValue] = ["status": state["status"] ?? .null, "steps": state["steps"] ?? [:]]
        summary["mode"] = mode.map(JSONValue.string)
        if (try? JSONValue.object(summary).checkSize(as: "")) == nil {
            let steps = state["steps"]?.object ?? [:]
            summary["steps"] = .object(steps.mapValues { ["status": $0["status"] ?? .null, "output": .null] })
        }
        _ = try await run.step("summary", key: self.summaryKey) { _ in JSONValue.object(summary) }
    }
}

extension Workflow {
    init(_ spec: FieldReader) throws {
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
            let onError = ["fail", "stop", "continue"].contains(step.onError ?? "") ? nil : step.onError
            for target in step.targets + [onError, step.onReject].compactMap(\.self) where !names.contains(target) {
                throw spec.error("steps", "has no step '\(target.prefix(64))', which '\(step.name)' goes to")
            }
        }
    }
}
