internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

extension Response {
    /// A finished run in the shape of Astromesh's `POST /v1/agents/{name}/run`, with our run's id as `run`.
    static func astromesh(_ history: RunHistory) -> Response {
        let run = history.view
        guard run.status != .inputRequired else { return .inputRequired(run) }
        guard run.status == .completed, let output = run.output else {
            let error = run.failure ?? AgentError(.canceled, "the run was canceled")
            let detail: [String: JSONValue] = [
                "error": .string(error.code), "message": .string(error.message), "hint": .string(error.hint),
            ]
            // Astromesh's framework wraps errors in `detail`, and its documentation shows them bare.
            return .json(
                detail.merging(["detail": .object(detail), "run": .string(run.id)]) { $1 }, status: .badGateway)
        }
        let body: JSONValue = [
            "run": .string(run.id), "answer": .string(output.text), "data": output.string == nil ? output : .null,
            "steps": .array(toolSteps(of: history) + [["result": .string(output.text)]]), "usage": usage(of: history),
            "trace": .null, "chain": history.astromeshChain,
        ]
        return .json(body)
    }
}

private func toolSteps(of history: RunHistory) -> [JSONValue] {
    let steps = history.view.steps
    return steps.filter { $0.kind == "model" }.flatMap { model in
        let (result, thought) = history.outcome(of: model.key)
        return (result?["calls"]?.array ?? []).enumerated().map { index, call -> JSONValue in
            let key = "\(model.key)/\(index)"
            let arguments = call["arguments"] ?? .null
            let observation = history.outcome(of: key).result?.text ?? steps.first { $0.key == key }?.error?.description
            guard history.concealment == nil else {
                return [
                    "thought": .string(thought ?? ""), "action": call["name"] ?? .null, "action_input": [:],
                    "observation": .string(Concealment.placeholder),
                ]
            }
            return [
                "thought": .string(thought ?? ""), "action": call["name"] ?? .null,
                "action_input": (try? JSON.decode(from: arguments.text.utf8)) ?? arguments,
                "observation": .string(observation ?? ""),
            ]
        }
    }
}

func usage(of history: RunHistory) -> JSONValue {
    let run = history.view
    let calls = Dictionary(grouping: run.steps.filter { $0.kind == "model" }) { step in
        ["provider", "model"].map { history.outcome(of: step.key).result?[$0]?.string ?? "" } + [
            step.name ?? "reasoner"
        ]
    }
    let models = calls.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { names, steps -> JSONValue in
        let usage = steps.reduce(Usage()) { $0 + $1.usage }
        return [
            "provider": .string(names[0]), "model": .string(names[1]), "role": .string(names[2]),
            "calls": .integer(steps.count),
            "tokens_in": .integer(usage.tokensIn), "tokens_out": .integer(usage.tokensOut), "cost": .number(usage.cost),
        ]
    }
    return [
        "tokens_in": .integer(run.usage.tokensIn), "tokens_out": .integer(run.usage.tokensOut),
        "model": models.first?["model"] ?? "", "by_model": .array(models),
    ]
}
